//! The table of all commands.

use super::Run::{Later, Now};
use super::{
    Command, actors, caches, control, groups, inspect, methods, names, nodes, placed, reports,
    spawning, tables, troubles,
};

macro_rules! commands {
    ($($run:ident $target:path: $name:literal $args:literal $about:literal;)*) => {
        &[$(Command {
            name: $name,
            args: $args,
            about: $about,
            run: commands!(@ $run $target),
        }),*]
    };
    (@ now $target:path) => { Now($target) };
    (@ later $target:path) => { Later(|session, words| Box::pin($target(session, words))) };
}

/// Every command, in the order in which `help` lists them.
#[rustfmt::skip]
pub(crate) const COMMANDS: &[Command] = commands! {
    now control::help: "help" "[COMMAND]" "lists the commands, or explains one";
    now nodes::node: "node" "" "this node: its name, incarnation and address";
    now nodes::nodes: "nodes" "[hidden|all]" "the connected nodes";
    later nodes::connect: "connect" "NODE [ADDR]" "connects to a node, at host:port; one of this machine needs no address";
    now nodes::discovery: "discovery" "" "what each strategy knows that looks for nodes: see --discover";
    now nodes::disconnect: "disconnect" "NODE" "ends the session with a node";
    later nodes::ready: "ready" "[MS]" "waits until this node has the names, groups and cache entries of all others";
    later nodes::monitor_nodes: "monitor-nodes" "" "has nodes that come and go told to this shell: see flush";
    later nodes::types: "types" "[NODE]" "the types that can be spawned there";
    now actors::me: "self" "" "the pid of this shell";
    later spawning::spawn: "spawn" "TYPE ARGS… [on NODE] [link] [monitor] [name NAME] [timeout MS]" "starts an actor, here or on another node";
    later actors::send: "send" "PID TEXT" "sends a text to a shell or a relay";
    later methods::cast: "cast" "PID|NAME METHOD ARGS…" "has an actor do something, without waiting";
    later methods::call: "call" "PID|NAME METHOD ARGS… [timeout MS]" "asks an actor, and gives its reply";
    later methods::run: "run" "NODE MS [timeout MS]" "runs a function on a node: it waits so long, and says where it ran";
    later actors::link: "link" "PID" "links this shell with an actor: its end comes as an Exit";
    later actors::unlink: "unlink" "PID" "ends a link";
    later actors::monitor: "monitor" "PID" "watches an actor: its end comes as a Down";
    later actors::demonitor: "demonitor" "REF" "ends a monitor; false if it had ended";
    later actors::exit: "exit" "PID REASON" "sends an exit: Normal, Shutdown, Killed, kill, or any text, which is an Error";
    later actors::kill: "kill" "PID" "kills an actor";
    later actors::flush: "flush" "" "gives and forgets what came into this shell's mailbox";
    later names::register: "register" "NAME PID" "gives an actor of this node a name on this node";
    now names::whereis: "whereis" "NAME" "who has a name on this node";
    now names::unregister: "unregister" "NAME" "takes a name of this node back; false if nobody had it";
    now names::list: "names" "" "the names of this node, and who has them";
    later names::global_register: "global register" "NAME PID [strong]" "gives an actor of any node a name in the cluster; strong: one of this node, by a majority";
    later names::global_whereis: "global whereis" "NAME" "who has a name in the cluster";
    later names::global_unregister: "global unregister" "NAME" "takes a name of the cluster back";
    now names::global_list: "global names" "" "the names of the cluster, and who has them";
    later placed::placed: "placed" "[NAME]" "who runs the children with cluster names and who is next; which node has how many slots of a kind, what moves and why";
    later placed::spread: "spread" "[KIND]" "evens out the slots of keyed actors at once";
    later placed::open: "keyed open" "KIND" "has this node run its share of counters by key; they hand on their value";
    later placed::call: "keyed call" "KIND KEY METHOD ARGS…" "asks the counter of a key: add N, get";
    later placed::cast: "keyed cast" "KIND KEY METHOD ARGS…" "has the counter of a key do something, without waiting: add N";
    later placed::keep: "keyed keep" "KIND KEY" "has the counter of a key always run";
    later placed::release: "keyed release" "KIND KEY" "takes that back";
    later tables::lock: "lock" "KEY… [timeout MS]" "takes a lock on all keys or none, until unlock or the end of this shell";
    later tables::unlock: "unlock" "KEY…" "releases the locks that have these keys, each as a whole; false if this shell holds none";
    later groups::join: "group join" "GROUP [PID]" "makes an actor of this node a member; this shell if no other is named";
    later groups::leave: "group leave" "GROUP [PID]" "takes one join back";
    now groups::members: "group members" "GROUP" "the members on all connected nodes";
    now groups::local: "group local" "GROUP" "the members on this node";
    now groups::list: "group list" "" "the groups that have members";
    now groups::monitor: "group monitor" "GROUP" "the members now; changes then come as Joined and Left";
    now groups::pick: "group pick" "GROUP [KEY]" "one member: any, or the one that the key leads to";
    now groups::send: "group send" "GROUP TEXT" "sends a text to every member: shells and relays";
    later caches::open: "cache open" "CACHE [max N]" "opens a cache: this node gets a replica, of N entries at most";
    later caches::ready: "cache ready" "CACHE [MS]" "waits until the entries of the other replicas are here";
    later caches::put: "cache put" "CACHE KEY JSON [ttl MS] [consistency LEVEL]" "sets a key; waits until so many nodes have it: majority, all or a number";
    now caches::new: "cache new" "CACHE KEY JSON" "sets a key that has no value; false if it has one";
    now caches::count: "cache count" "CACHE KEY N" "adds N to a counter, and gives its value";
    later caches::fill: "cache fill" "CACHE FROM TO" "puts the keys FROM to TO, each with its number";
    now caches::stats: "cache stats" "CACHE" "entries, hits and misses, and which nodes lack some";
    now caches::get: "cache get" "CACHE KEY" "reads a key, on this node";
    now caches::del: "cache del" "CACHE KEY" "removes a key; false if there was nothing";
    now caches::keys: "cache keys" "CACHE" "the keys";
    now caches::size: "cache size" "CACHE" "how many keys there are";
    now caches::watch: "cache watch" "CACHE [PREFIX]" "keys and values now; changes then come as CacheChanged";
    later tables::open: "table open" "TABLE" "opens a table, as its first use does; waits up to 5 s for the rows";
    later tables::put: "table put" "TABLE KEY JSON" "sets a key, on a majority of the voters";
    later tables::get: "table get" "TABLE KEY [fresh]" "reads a key on this node; fresh: with all that was acknowledged anywhere";
    later tables::del: "table del" "TABLE KEY" "removes a key; false if there was nothing";
    later tables::add: "table add" "TABLE KEY N" "adds N to a number in a transaction, and gives the sum";
    later tables::range: "table range" "TABLE FROM TO [N]" "the first N rows, or 1000, from FROM on and below TO; an empty TO is no end";
    later tables::watch: "table watch" "TABLE [FROM TO]" "keys and values now; changes then come as TableChanged";
    later tables::stats: "table stats" "TABLE" "rows, bytes, and the version of the last change";
    later tables::reset: "table reset" "TABLE" "lets a table without rows take another kind of key";
    now tables::voters: "voters" "" "the nodes that have the tables: who votes, who is up, who leads";
    later tables::reform: "reform" "" "makes a new group of this node's rows, when most voters are gone for good";
    later inspect::tree: "tree" "[NODE]" "the supervision tree of a node";
    later inspect::info: "info" "PID" "what is known of an actor";
    later inspect::stats: "stats" "[NODE]" "the counts of a node";
    later inspect::holdings: "holdings" "[NODE]" "what the services of a node hold, and which nodes lack some of it";
    later reports::report: "report" "NAME [NODE] [sort COLUMN] [filter TEXT] [limit N]" "rows about a node, such as actors or tables; a wrong NAME lists them";
    later troubles::top: "top" "[NODE]" "the actors that are stuck, that keep messages waiting, and that handle most; takes a second";
    later reports::events: "events" "[NODE] [filter TEXT] [limit N]" "what has happened there: sessions, failures, restarts, names";
    later troubles::why: "why" "NODE" "why a node has left or lost sessions: what others say, and what it says itself";
    later control::sleep: "sleep" "MS" "waits";
    later control::wait: "await" "MS COMMAND == JSON" "repeats a command until it answers this, at most so long";
    now control::quit: "quit" "" "shuts this node down in order";
};
