//! The table of all commands.

use super::Run;
use super::{
    Command, actors, attached_lookups, caches, control, diagnostics, durable, groups, inspect,
    jobs, methods, names, nodes, placed, reports, residents, spawning, tables,
};

macro_rules! commands {
    ($([$topic:literal] $($run:ident $target:path: $name:literal $args:literal $about:literal;)*)*) => {
        &[$($(Command {
            topic: $topic,
            name: $name,
            args: $args,
            about: $about,
            run: commands!(@ $run $target),
        },)*)*]
    };
    (@ now $target:path) => { Run::Sync($target) };
    (@ later $target:path) => { Run::Async(|session, words| Box::pin($target(session, words))) };
}

/// Every command under its topic, in the order in which `help` lists them.
#[rustfmt::skip]
pub(crate) const COMMANDS: &[Command] = commands! {
    ["Nodes"]
    now nodes::node: "node" "" "shows this node's name, incarnation and address";
    now nodes::nodes: "nodes" "[hidden|all]" "lists the connected nodes";
    later nodes::labels: "labels" "[NODE]" "shows a node's labels, such as its zone";
    later nodes::connect: "connect" "NODE [ADDR]" "connects to a node at host:port; the address alone is enough, and a node on this machine needs no address";
    now nodes::disconnect: "disconnect" "NODE" "closes the session with a node";
    later nodes::forget: "forget" "NODE" "makes all nodes stop redialling a dead node, and counting it in their caches; returns false if no node knows it";
    now nodes::discovery: "discovery" "" "shows what each --discover strategy has found, and its last error";
    later nodes::ready: "ready" "[MS]" "waits until this node has the names, groups and cache entries of all peers";
    later nodes::monitor_nodes: "monitor-nodes" "" "subscribes to nodes connecting and disconnecting; read the events with `flush`";

    ["Inspection"]
    later diagnostics::top: "top" "[NODE]" "samples for a second, and shows the stuck, backlogged and busiest actors";
    later reports::events: "events" "[NODE] [filter TEXT] [limit N]" "shows recent events: sessions, failures, restarts and name changes";
    later diagnostics::why: "why" "NODE" "explains why a node left or lost connections, as reported by the node and its peers";
    later inspect::tree: "tree" "[NODE]" "shows a node's supervision tree";
    later inspect::info: "info" "PID" "shows an actor's type, mailbox, links and names";
    later inspect::stats: "stats" "[NODE]" "shows a node's counters";
    later inspect::holdings: "holdings" "[NODE]" "counts a node's names, group members and cache entries, and shows which peers are behind";
    later reports::report: "report" "NAME [NODE] [sort COLUMN] [filter TEXT] [limit N]" "shows a report, such as actors or tables; if NAME is unknown, lists the available reports";

    ["Actors"]
    later nodes::types: "types" "[NODE]" "lists the actor types that a node can spawn";
    later spawning::spawn: "spawn" "TYPE ARGS… [on NODE] [link] [monitor] [name NAME] [timeout MS]" "starts an actor, on this node or another";
    now actors::me: "self" "" "shows this shell's own pid";
    later actors::send: "send" "PID TEXT" "sends text to a shell or a relay actor";
    later methods::cast: "cast" "PID|NAME METHOD ARGS…" "sends a message to an actor, without waiting for a reply";
    later methods::call: "call" "PID|NAME METHOD ARGS… [timeout MS]" "calls an actor and shows its reply";
    later methods::run: "run" "NODE MS [timeout MS]" "runs a test function on NODE; the function sleeps for MS milliseconds and returns the node's name";
    later actors::flush: "flush" "" "shows and clears the messages and events in this shell's mailbox";

    ["Links, monitors and exits"]
    later actors::link: "link" "PID" "links this shell to an actor; when the actor exits, `flush` shows an Exit event";
    later actors::unlink: "unlink" "PID" "removes a link";
    later actors::monitor: "monitor" "PID" "monitors an actor; when the actor exits, `flush` shows a Down event";
    later actors::demonitor: "demonitor" "REF" "cancels a monitor; returns false if the monitor was no longer active";
    later actors::exit: "exit" "PID REASON" "sends an exit signal; REASON is Normal, Shutdown, Killed or kill, and any other text is sent as an Error; Normal stops no actor";
    later actors::kill: "kill" "PID" "kills an actor";

    ["Names"]
    later names::register: "register" "NAME PID" "gives a local name to an actor on this node";
    now names::whereis: "whereis" "NAME" "shows the actor that has a local name";
    now names::unregister: "unregister" "NAME" "removes a local name; returns false if the name was not registered";
    now names::list: "names" "" "lists the local names and their actors";
    later names::global_register: "global register" "NAME PID [strong]" "registers a cluster name; with `strong`, the name is granted by a quorum and the actor must be local";
    later names::global_whereis: "global whereis" "NAME" "shows the actor that has a cluster name";
    later names::global_unregister: "global unregister" "NAME" "removes a cluster name";
    now names::global_list: "global names" "" "lists the cluster names and their actors";

    ["Process groups"]
    later groups::join: "group join" "GROUP [PID]" "adds a local actor (by default, this shell) to a group";
    later groups::leave: "group leave" "GROUP [PID]" "makes an actor (by default, this shell) leave a group; an actor that joined twice must leave twice";
    now groups::members: "group members" "GROUP" "lists the members on all connected nodes";
    now groups::local: "group local" "GROUP" "lists the members on this node";
    now groups::list: "group list" "" "lists the groups that have members";
    now groups::monitor: "group monitor" "GROUP" "lists and watches a group's members; `flush` shows later changes as Joined and Left events";
    now groups::pick: "group pick" "GROUP [KEY]" "picks any one member of a group; with KEY, picks the member that KEY hashes to";
    now groups::send: "group send" "GROUP TEXT" "sends a text to every shell and relay actor in a group";

    ["Singletons and keyed actors"]
    later placed::placed: "placed" "[NAME]" "shows each singleton's owner and standbys, and each node's shards (slots) of keyed actors";
    later residents::list: "residents" "[filter TEXT] [limit N]" "lists the residents of all nodes with their states, those that keep failing first";
    later residents::checkpoint: "checkpoint" "KIND/ID [NODE]" "shows a resident's last checkpoint, or null if it has recorded none; a struct that was stored by position is shown as bytes";
    later residents::stop: "stop" "KIND/ID [NODE]" "stops a resident for good; returns false if there is no such resident; NODE is any node of the cluster";
    later residents::evacuate: "evacuate" "[NODE]" "moves keyed actors, residents and placed children off a node that keeps running, and says what is left";
    later residents::resume: "resume" "[NODE]" "undoes `evacuate`, so that the node gets new children, and its share of keyed actors at the next rebalancing";
    later placed::spread: "spread" "[KIND]" "starts rebalancing keyed actors across nodes immediately; KIND is the name of one keyed actor type";
    later placed::open: "keyed open" "KIND" "hosts demo counters, one per key, on this node as a keyed actor type named KIND; a counter keeps its value when moved to another node";
    later placed::call: "keyed call" "KIND KEY METHOD ARGS…" "calls the keyed counter for KEY; the methods are `add N` and `get`";
    later placed::cast: "keyed cast" "KIND KEY METHOD ARGS…" "sends `add N` to the keyed counter for KEY, without waiting for a reply";
    later placed::keep: "keyed keep" "KIND KEY" "keeps the keyed counter for KEY running, even when the counter is idle";
    later placed::release: "keyed release" "KIND KEY" "undoes `keyed keep`, so that the counter can be passivated when idle";

    ["Caches"]
    later caches::open: "cache open" "CACHE [max N]" "opens a replica of a cache on this node, with at most N entries";
    later caches::ready: "cache ready" "CACHE [MS]" "waits until the entries of the other replicas have arrived";
    later caches::put: "cache put" "CACHE KEY JSON [ttl MS] [consistency LEVEL]" "sets a key, and waits until LEVEL nodes have the write; LEVEL is local, connected or a number";
    now caches::new: "cache new" "CACHE KEY JSON" "sets a key that does not exist yet; returns false if the key already exists";
    now caches::count: "cache count" "CACHE KEY N" "adds N to a counter, and shows its value";
    later caches::fill: "cache fill" "CACHE FROM TO" "fills a cache with test data: the keys FROM to TO, each with its number as the value";
    now caches::get: "cache get" "CACHE KEY" "reads a key from this node's replica, or else the set or map with that name";
    now caches::del: "cache del" "CACHE KEY" "removes a key; returns false if the key did not exist";
    now caches::keys: "cache keys" "CACHE" "lists the keys, and the names of sets and maps";
    now caches::size: "cache size" "CACHE" "counts the entries, including each element of a set and each field of a map";
    now caches::stats: "cache stats" "CACHE" "shows entries, hits and misses, and which replicas are behind";
    now caches::watch: "cache watch" "CACHE [PREFIX]" "lists and watches a cache's entries; `flush` shows later changes as CacheChanged events";

    ["Tables and locks"]
    later tables::open: "table open" "TABLE" "opens a table and waits up to 5 s for its rows; other table commands open the table automatically";
    later tables::put: "table put" "TABLE KEY JSON" "sets a key, and waits until a quorum of the voters has stored the write";
    later tables::get: "table get" "TABLE KEY [fresh]" "reads a key from this node's replica; with `fresh`, the read is linearizable";
    later tables::del: "table del" "TABLE KEY" "removes a key; returns false if the key did not exist";
    later tables::add: "table add" "TABLE KEY N" "atomically adds N to the number stored under KEY, and shows the sum";
    later tables::range: "table range" "TABLE FROM TO [N]" "lists up to N rows (default 1000) with FROM <= key < TO; an empty TO means no upper bound";
    later tables::watch: "table watch" "TABLE [FROM TO]" "lists and watches a table's rows; `flush` shows later changes as TableChanged events";
    later tables::stats: "table stats" "TABLE" "shows the row count, the size, and the version of the last change";
    later tables::reset: "table reset" "TABLE" "resets a table that has no rows or indexes, so that the table can be used with a different key type";
    later tables::lock: "lock" "KEY… [timeout MS]" "locks all of the keys atomically; the lock is held until `unlock`, or until this shell exits";
    later tables::unlock: "unlock" "KEY…" "releases each lock that includes one of the keys; returns false if this shell holds no such lock";
    later tables::init: "init" "[NODE]" "creates the store of a new cluster, whose waiting nodes then start; fails if the store exists";
    now tables::voters: "voters" "" "lists the nodes that replicate the tables, and shows whether each is a voter, is up, and is the leader";
    later tables::set_voters: "voters set" "NODE…" "makes exactly these running nodes the voters, and waits until they vote; commas may separate the names";
    later tables::backup: "backup" "PATH" "writes a consistent backup of all tables to a file on the shell's machine; see `starlings verify` and `starlings restore`";
    later tables::reform: "reform" "" "forms a new Raft group from this node's rows, after the quorum is permanently lost; can lose writes";

    ["Durable actors"]
    later durable::list: "durable list" "[NODE] [sort COLUMN] [filter TEXT] [limit N]" "lists the first stored message from each sender to each receiver; counts and sorts the first 1000 matches, or N; try `filter failing`";
    later durable::retry: "durable retry" "ID [NODE]" "has a listed message attempted again within 5 s; returns false if it is gone; NODE is any node that has the store";
    later durable::discard: "durable discard" "ID [NODE]" "deletes a listed message, without undoing its sender's changes; returns false if it is gone";
    later durable::force_discard: "durable force-discard" "ID [NODE]" "deletes a message whose receiver cannot confirm a discard; the receiver may restart, and a message for another store or from before the switch may still take effect";
    later durable::forget_keys: "durable forget-keys" "KIND COUNT [NODE]" "deletes the COUNT idempotency keys of a kind that expire soonest, so a retry of their calls runs again; for a singleton, KIND is /NAME";

    ["Jobs"]
    later jobs::retry: "job retry" "QUEUE ID [NODE]" "makes a dead or waiting job due at once; returns false if it is running or does not exist; `report jobs filter state=dead` lists the ids";
    later jobs::cancel: "job cancel" "QUEUE ID [NODE]" "deletes a job, and stops its running attempt; returns false if there is no such job";
    later jobs::pause: "queue pause" "QUEUE [NODE]" "lets no more jobs of a queue start, in the whole cluster; NODE is any node that runs the queue";
    later jobs::resume: "queue resume" "QUEUE [NODE]" "ends the pause of a queue";

    ["Shell"]
    now control::help: "help" "[COMMAND]" "lists the commands, or explains one";
    later control::sleep: "sleep" "MS" "waits for MS milliseconds";
    later control::wait: "await" "MS COMMAND == JSON" "repeats COMMAND until its result equals JSON; fails after MS milliseconds";
    now control::quit: "quit" "" "exits, and gracefully shuts down only the shell's own node";
};

/// The commands that have another form in an attached shell, which has no replica of its own to read.
#[rustfmt::skip]
pub(super) const ATTACHED_FORMS: &[Command] = commands! {
    ["Groups and caches"]
    later attached_lookups::members: "group members" "GROUP [NODE] [scope SCOPE] [skip N] [limit N]" "lists the first 100 members of a group, or N, with their nodes; `group list` lists the groups";
    later attached_lookups::keys: "cache keys" "CACHE [NODE] [prefix TEXT] [after KEY] [limit N]" "lists the first 100 keys of a node's replica, or up to 1000; `report caches` lists the caches";
    later attached_lookups::get: "cache get" "CACHE KEY [NODE]" "reads a key from a node's replica, or else the set or map with that name; a struct that was stored by position is shown as bytes";
};
