//! Reads a node's metrics.

use crate::{http, until};

/// The sum of the values of a node's metric whose labels contain `label`.
pub fn sum(observer: &str, name: &str, label: &str) -> u64 {
    let scrape = || http::get(observer, "/metrics");
    let (_, text) = until(scrape, |(code, _)| *code == 200);

    let name = format!("starlings_{name}");
    let is_wanted =
        |line: &&str| line.split([' ', '{']).next() == Some(&name) && line.contains(label);
    let values = text.lines().filter(is_wanted).map(|line| line.rsplit(' ').next().unwrap());
    values.map(|value| value.parse::<f64>().unwrap() as u64).sum()
}
