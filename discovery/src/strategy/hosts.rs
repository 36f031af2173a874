//! Discovers nodes from a list or a file.

use std::path::PathBuf;
use std::time::Duration;

use starlings_runtime::BoxFuture;

use super::{DiscoveryError, DiscoveryStrategy, INTERVAL_LOCAL, LocalNode, read};
use crate::proto::places::DiscoveredNode;

/// Discovers nodes from a fixed list, or from a file.
///
/// A node is written as its address, `shop.internal:4040`, or with its name, `a@shop=shop.internal:4040`. White space
/// and commas separate them, and `#` begins a comment. A file is read again every second.
#[derive(Debug, Clone)]
pub struct Hosts(Source);

#[derive(Debug, Clone)]
enum Source {
    List(String),
    File(PathBuf),
}

impl Hosts {
    /// Creates a strategy from a list of nodes in a string.
    pub fn list(text: impl Into<String>) -> Self {
        Self(Source::List(text.into()))
    }

    /// Creates a strategy that reads the list of nodes from a file.
    pub fn file(path: impl Into<PathBuf>) -> Self {
        Self(Source::File(path.into()))
    }

    pub(super) fn parse(text: &str) -> Result<Self, String> {
        if text.is_empty() {
            return Err(
                "`hosts:` must be followed by a list of addresses or the path of a file".to_owned()
            );
        }
        // Shells expand `~` only at the start of a word, so not after `hosts:`.
        if let (Some(path), Some(home)) = (text.strip_prefix("~/"), std::env::home_dir()) {
            return Ok(Self::file(home.join(path)));
        }
        if text.starts_with(['/', '.', '~']) {
            return Ok(Self::file(text));
        }
        words(text).try_for_each(|word| place(word).map(drop)).map_err(|error| error.0)?;
        Ok(Self::list(text))
    }
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    let lines = text.lines().map(|line| line.split('#').next().unwrap_or_default());
    let words = lines.flat_map(|line| line.split(|at: char| at.is_whitespace() || at == ','));
    words.filter(|word| !word.is_empty())
}

fn place(word: &str) -> Result<DiscoveredNode, DiscoveryError> {
    let (node, address) = word.split_once('=').map_or((None, word), |(node, at)| (Some(node), at));
    let node =
        node.map(|node| node.parse().map_err(|error| DiscoveryError(format!("{node:?}: {error}"))));
    Ok(DiscoveredNode { address: address.to_owned(), node: node.transpose()? })
}

impl DiscoveryStrategy for Hosts {
    fn url(&self) -> String {
        match &self.0 {
            Source::List(text) => format!("hosts:{text}"),
            Source::File(path) => format!("hosts:{}", path.display()),
        }
    }

    fn look(
        &self,
        _: &LocalNode,
    ) -> BoxFuture<'static, Result<Vec<DiscoveredNode>, DiscoveryError>> {
        let from = self.0.clone();
        Box::pin(async move {
            match from {
                Source::List(text) => words(&text).map(place).collect(),
                Source::File(path) => {
                    let text = read(&path).await?;
                    // An entry with an invalid name is reported as an invalid address. The other entries are used.
                    let wrong =
                        |word: &str| DiscoveredNode { address: word.to_owned(), node: None };
                    Ok(words(&text)
                        .map(|word| place(word).unwrap_or_else(|_| wrong(word)))
                        .collect())
                }
            }
        })
    }

    fn interval(&self) -> Duration {
        INTERVAL_LOCAL
    }
}
