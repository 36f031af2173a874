//! Measures the time from `kill -9` of a node's process until the successor of one of its actors has answered a call.
//!
//! Each kill has a new cluster of three processes: the owner, a standby and a client. This program kills the owner in the
//! same way for every subject, and no client sleeps between its calls, so the times contain no polling interval.

#[path = "../../child.rs"]
#[expect(dead_code, reason = "the other helpers are for throughput")]
mod child;
#[path = "../../erlang_nodes.rs"]
mod erlang_nodes;
mod on_erlang;
mod on_starlings;

use std::collections::BTreeMap;
use std::time::Duration;

use child::Result;
use erlang_nodes::{Code, Distribution};

const USAGE: &str = "usage: failover [KILLS [singleton|keyed_actor|resident|remote_child]]";

/// The default number of kills for each cell. It is odd, so that the median is one of the times.
const KILLS: usize = 11;

/// The node that is killed.
const OWNER: &str = "server@localhost";
/// The node on which the successor runs.
const STANDBY: &str = "server2@localhost";
const CLIENT: &str = "client@localhost";

/// Long enough for the nodes of a new cluster to exchange their state, and to become idle.
const SETTLING_TIME: Duration = Duration::from_millis(500);

/// The kind of actor that fails over.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    Singleton,
    KeyedActor,
    Resident,
    RemoteChild,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Starlings,
    Erlang(Distribution),
}

/// The result of one kill.
struct Failover {
    time: Duration,
    /// A high count would show that the client has polled, and so has competed with the standby for the cores.
    failed_calls: u64,
}

impl Role {
    const ALL: [Self; 4] = [
        Self::Singleton,
        Self::KeyedActor,
        Self::Resident,
        Self::RemoteChild,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::Singleton => "singleton",
            Self::KeyedActor => "keyed_actor",
            Self::Resident => "resident",
            Self::RemoteChild => "remote_child",
        }
    }

    fn parse(name: &str) -> Result<Self> {
        let role = Self::ALL.into_iter().find(|role| role.name() == name);
        Ok(role.ok_or(USAGE)?)
    }

    fn exists_in_erlang(self) -> bool {
        matches!(self, Self::Singleton | Self::RemoteChild)
    }
}

impl Subject {
    /// In the order of the table's columns.
    const ALL: [Self; 3] = [
        Self::Starlings,
        Self::Erlang(Distribution::Tls),
        Self::Erlang(Distribution::Tcp),
    ];
}

fn main() -> Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    match args[..] {
        ["serve", role, name, ref owner_address @ ..] => {
            let owner_address = owner_address.first().map(ToString::to_string);
            child::run(on_starlings::serve(
                Role::parse(role)?,
                name.to_owned(),
                owner_address,
            ))
        }
        [] => compare(&Role::ALL, KILLS),
        [kills] => compare(&Role::ALL, kills.parse().map_err(|_| USAGE)?),
        [kills, role] => compare(&[Role::parse(role)?], kills.parse().map_err(|_| USAGE)?),
        _ => Err(USAGE.into()),
    }
}

fn compare(roles: &[Role], kills: usize) -> Result<()> {
    let erlang = if erlang_nodes::is_installed(Distribution::Tls) {
        Some(Code::compile(&on_erlang::SOURCES)?)
    } else {
        eprintln!("Erlang is left out, because `erl` with its application `ssl` is not installed.");
        None
    };

    println!("Each cell has the median and the longest of {kills} kills, in ms.\n");
    println!("| Actor | Starlings | Erlang with TLS | Erlang, plain | Most failed calls |");
    println!("|---|---|---|---|---|");
    for &role in roles {
        let mut results: BTreeMap<Subject, Vec<Failover>> = BTreeMap::new();
        for subject in (0..kills).flat_map(|_| Subject::ALL) {
            let failover = match (subject, &erlang) {
                (Subject::Starlings, _) => child::run(on_starlings::fail_over(role))?,
                (Subject::Erlang(distribution), Some(code)) if role.exists_in_erlang() => {
                    on_erlang::fail_over(code, distribution, role)?
                }
                (Subject::Erlang(_), _) => continue,
            };
            results.entry(subject).or_default().push(failover);
        }
        print_row(role, &results);
    }
    Ok(())
}

fn print_row(role: Role, results: &BTreeMap<Subject, Vec<Failover>>) {
    print!("| `{}` |", role.name());
    for subject in Subject::ALL {
        match results.get(&subject) {
            Some(failovers) => print!(" {} |", median_and_longest(failovers)),
            None => print!(" |"),
        }
    }

    let failed_calls = results
        .values()
        .flatten()
        .map(|failover| failover.failed_calls);
    println!(" {} |", failed_calls.max().unwrap_or(0));
}

fn median_and_longest(failovers: &[Failover]) -> String {
    let mut times: Vec<Duration> = failovers.iter().map(|failover| failover.time).collect();
    times.sort();

    let millis = |index: usize| times[index].as_secs_f64() * 1e3;
    format!(
        "{:.1} / {:.1}",
        millis(times.len() / 2),
        millis(times.len() - 1)
    )
}
