//! Measures the latency of single operations on three nodes in three processes, for Starlings and then for Erlang.

#[path = "../../child.rs"]
#[expect(dead_code, reason = "the other helpers are for throughput")]
mod child;
#[path = "../../erlang_nodes.rs"]
#[expect(dead_code, reason = "these nodes do not use TLS")]
mod erlang_nodes;
mod on_erlang;
mod on_starlings;
mod samples;

use child::Result;
use erlang_nodes::Distribution;
use samples::{OPERATIONS, Pace, Samples};

fn main() -> Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match &args[..] {
        [] => compare(),
        [command, name, contact @ ..] if command == "serve" => {
            child::run(on_starlings::serve(name.clone(), contact.first().cloned()))
        }
        _ => Err("usage: latency".into()),
    }
}

fn compare() -> Result<()> {
    let starlings = child::run(on_starlings::measure())?;
    let erlang = if erlang_nodes::is_installed(Distribution::Tcp) {
        on_erlang::measure()?
    } else {
        eprintln!("Erlang is left out, because `erl` is not on the PATH.");
        Samples::default()
    };

    println!("Each cell has the median and the 99th percentile, in µs.\n");
    println!(
        "| Operation | Starlings, idle | Erlang, idle | Starlings, in a row | Erlang, in a row |"
    );
    println!("|---|---|---|---|---|");
    for operation in OPERATIONS {
        print!("| `{operation}` |");
        for pace in Pace::ALL {
            for subject in [&starlings, &erlang] {
                print!(" {} |", subject.cell(operation, pace));
            }
        }
        println!();
    }
    Ok(())
}
