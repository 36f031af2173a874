//! Three nodes in processes of their own. Each line that they read or print is a word and a number.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, Command};

use crate::servers::free_address;

pub(crate) const DEADLINE: Duration = Duration::from_secs(120);

pub(crate) struct Trio {
    /// A folder or a Postgres URL.
    store: String,
    addresses: [String; 3],
    printed: Arc<Mutex<BTreeMap<String, BTreeSet<u64>>>>,
}

impl Trio {
    pub(crate) fn new(store: String) -> Self {
        let addresses = std::array::from_fn(|_| free_address().to_string());
        Self { store, addresses, printed: Arc::default() }
    }

    pub(crate) fn command(&self, number: usize, program: &str) -> Command {
        let mut command = Command::new(program);
        command.arg(number.to_string()).arg(&self.store).args(&self.addresses).kill_on_drop(true);
        command
    }

    pub(crate) fn start(&self, number: usize, program: &str) -> Child {
        let mut command = self.command(number, program);
        let mut node = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();

        let mut lines = BufReader::new(node.stdout.take().unwrap()).lines();
        let printed = Arc::clone(&self.printed);
        tokio::spawn(async move {
            while let Ok(Some(line)) = lines.next_line().await {
                let (word, number) = line.split_once(' ').unwrap();
                printed.lock().entry(word.to_owned()).or_default().insert(number.parse().unwrap());
            }
        });
        node
    }

    /// The numbers that any node has printed after this word.
    pub(crate) fn printed(&self, word: &str) -> BTreeSet<u64> {
        self.printed.lock().get(word).cloned().unwrap_or_default()
    }

    pub(crate) fn forget(&self, word: &str) {
        self.printed.lock().remove(word);
    }
}

pub(crate) async fn tell(node: &mut Child, word: &str, number: u64) {
    let line = format!("{word} {number}\n");
    node.stdin.as_mut().unwrap().write_all(line.as_bytes()).await.unwrap();
}
