//! Reads the node's commands, and shuts the node down at the end of its input.
//!
//! | Command | Effect | Prints |
//! |---|---|---|
//! | `start ID` | starts a resident, and enters its id as a number | `accepted`, then `started ID` |
//! | `finish ID`, `stop ID` | ends a resident | `ended ID` |
//! | `load N` | enters numbers from N on, for the ids below 30 | `accepted` |
//! | `list N` | lists all residents and their entries | `running` and `found`, then `listed N` |
//! | `open N` | opens the cache | `claimed N` if it has made a versioned write, then `opened N` |
//! | `write N` | changes the cache for the numbers from N on | `attempted`, `versioned` and `confirmed` |
//! | `rest N` | stops changing the cache | `resting N` |
//! | `dump N` | lists this node's replica | each value after the first word of its key, then `dumped N` |

use starlings::prelude::*;
use starlings_processes::trio::{self, Failure};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::task::JoinSet;
use tracing_subscriber::filter::LevelFilter;

use crate::notebooks::{self, Entries, Notebook};
use crate::replica;

const KIND: &str = "notebooks";

pub(crate) async fn serve() -> Result<(), Failure> {
    tracing_subscriber::fmt().with_max_level(LevelFilter::WARN).with_writer(std::io::stderr).init();
    let node = trio::start().await?;
    let declared = Keyed::<Notebook>::residents().checkpoints::<Entries>();
    Supervisor::one_for_one().child(declared.into_child(KIND)).start(&node).await?;
    let kind = node.keyed::<Notebook>(KIND);
    let mut writers = JoinSet::new();

    let mut commands = BufReader::new(tokio::io::stdin()).lines();
    while let Some(command) = commands.next_line().await? {
        let (word, number) = command.split_once(' ').ok_or("a command must have a number")?;
        let number: u64 = number.parse()?;
        match word {
            "start" => notebooks::start(&kind, number).await?,
            "finish" => notebooks::finish(&kind, &number.to_string()).await?,
            "stop" => notebooks::stop(&kind, &number.to_string()).await?,
            "load" => drop(tokio::spawn(notebooks::load(kind.clone(), number))),
            "list" => notebooks::list(&kind, number).await?,
            "open" => replica::open(&node, number).await?,
            "write" => drop(writers.spawn(replica::write(node.cache(replica::NAME)?, number))),
            "rest" => {
                writers.shutdown().await;
                println!("resting {number}");
            }
            "dump" => replica::dump(&node.cache(replica::NAME)?, number)?,
            _ => return Err(format!("unknown command `{word}`").into()),
        }
    }
    node.shutdown().await;
    Ok(())
}
