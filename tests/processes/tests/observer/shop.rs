//! Processes of `observed-node`, and shells that are attached to them.

use std::process::{Command, Stdio};

use serde_json::Value;
use starlings_processes::shop::COOKIE;

use crate::binary::starlings;
use crate::programs::Process;
use crate::until;

pub(crate) struct Shop {
    pub(crate) name: String,
    pub(crate) address: String,
    /// The URL of its page, including the token.
    pub(crate) url: String,
    pub(crate) process: Process,
}

/// The program `starlings`, with the cookie of the shops.
pub(crate) fn shell() -> Command {
    let mut command = Command::new(starlings());
    command
        .env("STARLINGS_COOKIE", COOKIE)
        .env("STARLINGS_NAMES", "off")
        .env_remove("STARLINGS_DISCOVER");
    command
}

impl Shop {
    pub(crate) fn start(name: &str, peer: Option<&Self>) -> Self {
        Self::with_labels(name, peer, "")
    }

    pub(crate) fn with_labels(name: &str, peer: Option<&Self>, labels: &str) -> Self {
        Self::run(name, Self::command(name, peer).env("STARLINGS_LABELS", labels))
    }

    /// Starts a shop that gives up a silent peer after 8 s, instead of a minute.
    pub(crate) fn impatient(name: &str, peer: Option<&Self>) -> Self {
        Self::run(name, Self::command(name, peer).env("OBSERVED_IMPATIENT", "1"))
    }

    /// Starts a shop that is the only voter of its tables.
    pub(crate) fn with_tables(name: &str) -> Self {
        Self::run(name, Self::command(name, None).env("OBSERVED_TABLES", "1"))
    }

    fn command(name: &str, peer: Option<&Self>) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_observed-node"));
        command.arg(name).args(peer.iter().flat_map(|peer| [&peer.name, &peer.address]));
        command
    }

    fn run(name: &str, command: &mut Command) -> Self {
        let (process, words) =
            Process::start(command.env_remove("STARLINGS_DISCOVER").stderr(Stdio::null()));
        Self { name: name.to_owned(), address: words[0].clone(), url: words[1].clone(), process }
    }

    /// Starts the fully connected nodes `shop@a`, `shop@b` and `shop@c`. The first owns the name `head`.
    pub(crate) fn three() -> [Self; 3] {
        let a = Self::start("shop@a", None);
        let (b, c) = (Self::start("shop@b", Some(&a)), Self::start("shop@c", Some(&a)));
        for shop in [&b, &c] {
            until(|| shop.ok("report node"), |node| node["rows"][0]["peers"] == 2);
        }
        [a, b, c]
    }

    /// Where its observer listens.
    pub(crate) fn observer(&self) -> &str {
        self.url.split('/').nth(2).unwrap()
    }

    pub(crate) fn token(&self) -> &str {
        self.url.split_once("#token=").unwrap().1
    }

    /// Runs a command in an attached shell with these options, and returns its answer.
    pub(crate) fn ask_as(&self, options: &[&str], line: &str) -> Value {
        let place = format!("{}={}", self.name, self.address);
        let output = shell()
            .args(["attach", &place, "--json", "--eval", line])
            .args(options)
            .output()
            .unwrap();
        let last = String::from_utf8_lossy(&output.stdout)
            .lines()
            .last()
            .map(serde_json::from_str::<Value>);
        let answer = last.unwrap_or_else(|| panic!("{line}: {output:?}")).unwrap();
        assert_eq!(answer["ok"], output.status.success(), "{line}: {output:?}");
        answer
    }

    #[track_caller]
    pub(crate) fn ok(&self, line: &str) -> Value {
        let mut answer = self.ask_as(&[], line);
        assert_eq!(answer["ok"], true, "{line}: {answer}");
        answer["value"].take()
    }

    /// The kind and the message of a command that must fail.
    pub(crate) fn refused(&self, line: &str) -> String {
        let error = &self.ask_as(&[], line)["error"];
        format!("{}: {}", error["kind"].as_str().unwrap(), error["message"].as_str().unwrap())
    }

    /// Makes the actor `prices` fail, and waits for its restart.
    pub(crate) fn fail_prices(&self, why: &str) {
        let before = self.ok("whereis prices");
        self.ok(&format!("cast prices fail {}", Value::from(why)));
        until(|| self.ok("whereis prices"), |pid| !pid.is_null() && *pid != before);
    }
}
