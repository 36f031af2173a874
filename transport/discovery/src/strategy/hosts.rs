//! Discovers nodes from a list or a file.

use std::path::{Path, PathBuf};
use std::time::Duration;

use starlings_runtime::BoxFuture;

use super::{DiscoveryError, DiscoveryStrategy, INTERVAL_LOCAL, LocalNode, read};
use crate::proto::places::DiscoveredNode;

/// The characters that end a line, and with it a comment: those of Unix, Windows, classic Mac OS and Unicode.
const LINE_ENDS: [char; 7] = ['\n', '\r', '\u{b}', '\u{c}', '\u{85}', '\u{2028}', '\u{2029}'];

/// Discovers nodes from a fixed list, or from a file.
///
/// A node is written as its address, `shop.internal:4040`, or with its name, `a@shop=shop.internal:4040`. White space
/// and commas separate them, and `#` begins a comment. A file is read again every second.
///
/// In a URL, a bare file name works only if the file exists. For a file that is created later, write `hosts:./hosts.txt`.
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
        let text = text.trim();
        if text.is_empty() {
            return Err(
                "`hosts:` must be followed by a list of addresses or the path of a file".to_owned()
            );
        }
        // Shells expand `~` only at the start of a word, so not after `hosts:`.
        if let (Some(path), Some(home)) = (text.strip_prefix("~/"), std::env::home_dir()) {
            return Ok(Self::file(home.join(path)));
        }
        if is_path(text) {
            return Ok(Self::file(text));
        }
        words(text).try_for_each(|word| parse_entry(&word).map(drop)).map_err(|error| error.0)?;
        Ok(Self::list(text))
    }
}

/// A text that does not begin like a path may be an address of a custom transport, so it is a path only if the file exists.
pub(super) fn is_path(text: &str) -> bool {
    text.starts_with(['/', '.', '~']) || Path::new(text).is_file()
}

fn words(text: &str) -> impl Iterator<Item = String> {
    text.split(LINE_ENDS).flat_map(|line| {
        let line = line.split('#').next().unwrap_or_default();
        let line = line.split('=').map(str::trim).collect::<Vec<_>>().join("=");
        let words = line.split(|at: char| at.is_whitespace() || at == ',');
        words.filter(|word| !word.is_empty()).map(ToOwned::to_owned).collect::<Vec<_>>()
    })
}

fn parse_entry(word: &str) -> Result<DiscoveredNode, DiscoveryError> {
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
                Source::List(text) => words(&text).map(|word| parse_entry(&word)).collect(),
                Source::File(path) => {
                    let text = read(&path).await?;
                    // An entry with an invalid name is reported as an invalid address. The other entries are used.
                    let wrong =
                        |word: &str| DiscoveredNode { address: word.to_owned(), node: None };
                    Ok(words(&text)
                        .map(|word| parse_entry(&word).unwrap_or_else(|_| wrong(&word)))
                        .collect())
                }
            }
        })
    }

    fn interval(&self) -> Duration {
        INTERVAL_LOCAL
    }
}
