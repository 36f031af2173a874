//! Benchmarks that compare Starlings with other actor systems and with a bare tokio baseline, interleaved in one run.
//!
//! Without a command, the program runs all workloads. `large-tables` measures the maintenance of a large table,
//! `jobs` and `jobs-with-open-transaction` compare job queues,
//! `feature-costs` compares single features with their baselines,
//! `databases` measures the stores in Postgres and Redis, and `topics` measures topics and presence.
//! `measure`, `serve`, `active-states` and `topics-process` are for the processes that the program starts.
//!
//! `STARLINGS_OBSERVED=1` runs the local and remote workloads with an observer whose page is open. To count instructions
//! or to profile, run `measure WORKLOAD starlings COUNT` under `valgrind --tool=callgrind` or `perf record`.

mod child;
mod cost;
mod databases;
mod erlang_nodes;
mod figure;
mod folder;
mod harness;
mod jobs;
mod report;
mod servers;
mod subjects;
mod topics;
mod under_bulk;
mod workload;

use std::process::ExitCode;

use harness::{Harness, Plan};
use subjects::{Subject, feature_costs, large_tables};
use workload::{WORKLOADS, Workload};

const USAGE: &str = "usage: starlings-benches [--only NAME,..] [--subjects NAME,..] [--before PROGRAM] [--rounds COUNT] [--json] [--quick]
       starlings-benches large-tables [--rows COUNT]
       starlings-benches feature-costs [OPERATION [feature|baseline SIZE]]
       starlings-benches jobs [PART_OF_A_SUBJECT|..]
       starlings-benches jobs-with-open-transaction
       starlings-benches databases
       starlings-benches topics [NAME]";

/// Precedes the names of all workloads in an error. `--before` finds the workloads of other builds by this text.
const NO_SUCH_WORKLOAD: &str = "no such workload; there are: ";

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let done = match *args.as_slice() {
        ["measure", bench, subject, count] => measure(bench, subject, count).map(|()| true),
        ["serve", subject] => serve(subject, "").map(|()| true),
        ["serve", subject, name] => serve(subject, name).map(|()| true),
        ["jobs"] => jobs::run("").map(|()| true),
        ["jobs", filter] => jobs::run(filter).map(|()| true),
        ["jobs-with-open-transaction"] => jobs::open_transaction::run().map(|()| true),
        ["databases"] => databases::run().map(|()| true),
        ["active-states", url] => databases::active_states(url).map(|()| true),
        ["topics"] => topics::run(None).map(|()| true),
        ["topics", name] => topics::run(Some(name)).map(|()| true),
        ["topics-process", ref role @ ..] => topics::run_process(role).map(|()| true),
        ["feature-costs"] => feature_costs::run(None).map(|()| true),
        ["feature-costs", name] => feature_costs::run(Some(name)).map(|()| true),
        ["feature-costs", name, variant, size] => {
            feature_costs::run_process(name, variant, size).map(|()| true)
        }
        ["large-tables"] => large_tables::run(large_tables::ROWS_DEFAULT).map(|()| true),
        ["large-tables", "--rows", count] => run_large_tables(count).map(|()| true),
        _ => Options::parse(&args).and_then(|options| run(&options)),
    };
    match done {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

#[derive(Default)]
struct Options {
    only: Option<String>,
    json: bool,
    plan: Plan,
}

impl Options {
    fn parse(args: &[&str]) -> child::Result<Self> {
        let mut options = Self::default();
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            match *arg {
                "--only" => options.only = Some(args.next().ok_or(USAGE)?.to_string()),
                "--json" => options.json = true,
                "--quick" => options.plan.quick = true,
                "--before" => options.plan.before = Some(args.next().ok_or(USAGE)?.into()),
                "--rounds" => options.plan.rounds = Some(args.next().ok_or(USAGE)?.parse()?),
                "--subjects" => {
                    let names = args.next().ok_or(USAGE)?.split(',');
                    let known = |name: &str| {
                        Subject::parse(name.trim()).ok_or(format!("there is no subject {name:?}"))
                    };
                    options.plan.subjects = Some(names.map(known).collect::<Result<_, _>>()?);
                }
                _ => return Err(USAGE.into()),
            }
        }
        Ok(options)
    }

    /// A name selects the workload of that name, or if there is none, a whole family.
    fn selected(&self) -> Vec<&'static Workload> {
        let is_listed = |only: &str, name: &str| only.split(',').any(|it| it.trim() == name);
        let wanted = |name: &str| self.only.as_deref().is_none_or(|it| is_listed(it, name));
        let is_workload = |name: &str| WORKLOADS.iter().any(|workload| workload.name == name);
        WORKLOADS
            .iter()
            .filter(|it| wanted(it.name) || (wanted(it.row) && !is_workload(it.row)))
            .collect()
    }
}

/// Runs the selected workloads. Returns `false` if a measurement failed.
fn run(options: &Options) -> child::Result<bool> {
    let selected = options.selected();
    if selected.is_empty() {
        let names: Vec<_> = WORKLOADS.iter().map(|workload| workload.name).collect();
        return Err(format!("{NO_SUCH_WORKLOAD}{}", names.join(", ")).into());
    }
    let mut harness = Harness::prepare(options.plan.clone(), &selected)?;
    for workload in selected {
        let rows = harness.run(workload);
        if options.json {
            report::json(workload, &rows)?;
        } else {
            report::table(workload, &rows);
        }
    }
    Ok(harness.failures() == 0)
}

fn run_large_tables(count: &str) -> child::Result<()> {
    large_tables::run(count.parse().map_err(|_| USAGE)?)
}

fn measure(bench: &str, subject: &str, count: &str) -> child::Result<()> {
    let workload = WORKLOADS
        .iter()
        .find(|workload| workload.name == bench)
        .ok_or(USAGE)?;
    let figure = Subject::parse(subject)
        .ok_or(USAGE)?
        .measure(workload.bench, count.parse()?)?;
    println!("{figure}");
    Ok(())
}

/// `name` is the node's name, for subjects whose nodes have names.
fn serve(subject: &str, name: &str) -> child::Result<()> {
    Subject::parse(subject).ok_or(USAGE)?.serve(name)
}
