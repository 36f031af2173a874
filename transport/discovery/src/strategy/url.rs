//! Parses discovery strategies from configuration strings.

use std::sync::Arc;

use starlings_runtime::internal::ordered::OrdMap;

use super::{DiscoveryStrategy, Dns, Hosts, Machine, Multicast};

/// Why a string could not be parsed as a discovery strategy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum UrlError {
    /// The string does not begin with a known scheme, such as `dns:`.
    #[error(
        "unknown discovery strategy {0:?}: it must begin with hosts:, dns:, multicast:, machine:, kubernetes: or rancher:"
    )]
    Unknown(String),
    /// The part after the scheme is invalid.
    #[error("invalid discovery strategy {url:?}: {why}")]
    Bad {
        /// The text.
        url: String,
        /// What is wrong with it.
        why: String,
    },
}

/// Reads a strategy as it is written in a config: `hosts:a.internal:4040,b.internal:4040`, `hosts:/etc/shop/hosts`,
/// `dns:shop.internal:4040`, `multicast:` or `machine:`; with the feature `dns` also `dns:_shop._tcp.internal`, and with
/// the feature `kubernetes` also `kubernetes:shop` and `rancher:4040`. Two slashes may follow the colon.
///
/// # Errors
/// Any [`UrlError`].
pub fn parse(url: &str) -> Result<Arc<dyn DiscoveryStrategy>, UrlError> {
    let url = url.trim();
    let unknown = || UrlError::Unknown(url.to_owned());
    let (kind, rest) = url.split_once(':').ok_or_else(unknown)?;
    let rest = rest.strip_prefix("//").unwrap_or(rest);
    let parsed = match kind.to_ascii_lowercase().as_str() {
        "hosts" => Hosts::parse(rest).map(shared),
        "dns" => dns(rest),
        "multicast" => Multicast::parse(rest).map(shared),
        "machine" => Ok(shared(Machine)),
        "kubernetes" => kubernetes(rest),
        "rancher" => rancher(rest),
        _ => return Err(unknown()),
    };
    parsed.map_err(|why| UrlError::Bad { url: url.to_owned(), why })
}

type Parsed = Result<Arc<dyn DiscoveryStrategy>, String>;

fn shared(strategy: impl DiscoveryStrategy) -> Arc<dyn DiscoveryStrategy> {
    Arc::new(strategy)
}

/// A plain `name:port` goes to the system resolver. Anything else needs a direct query.
fn dns(text: &str) -> Parsed {
    if let Ok(dns) = Dns::parse(text) {
        return Ok(shared(dns));
    }
    #[cfg(feature = "dns")]
    return super::DnsQuery::parse(text).map(shared);
    #[cfg(not(feature = "dns"))]
    Dns::parse(text)
        .map(shared)
        .map_err(|why| format!("{why}; SRV records and options need the feature `dns`"))
}

#[cfg(feature = "kubernetes")]
fn kubernetes(text: &str) -> Parsed {
    super::Kubernetes::parse(text).map(shared)
}

#[cfg(feature = "kubernetes")]
fn rancher(text: &str) -> Parsed {
    super::Rancher::parse(text).map(shared)
}

#[cfg(not(feature = "kubernetes"))]
fn kubernetes(_: &str) -> Parsed {
    Err("this strategy needs a build with the feature `kubernetes`".to_owned())
}

#[cfg(not(feature = "kubernetes"))]
use kubernetes as rancher;

/// Splits the text at `?`, and parses the options after it, such as `a=1&b=2`.
#[cfg_attr(
    not(any(feature = "dns", feature = "kubernetes")),
    expect(dead_code, reason = "the strategies of these features have options")
)]
pub(super) fn options<'a>(
    text: &'a str,
    known: &[&str],
) -> Result<(&'a str, OrdMap<&'a str, &'a str>), String> {
    let (text, all) = text.split_once('?').unwrap_or((text, ""));
    let mut options = OrdMap::new();
    for option in all.split('&').filter(|option| !option.is_empty()) {
        let (name, value) = option.split_once('=').unwrap_or((option, ""));
        if !known.contains(&name) {
            return Err(format!("unknown option {name:?}; the options are: {}", known.join(", ")));
        }
        if value.is_empty() {
            return Err(format!("the option {name} has no value"));
        }
        options.insert(name, value);
    }
    Ok((text, options))
}

/// Splits `host:port` at the last colon, and strips the brackets of an IPv6 address.
pub(super) fn with_port(text: &str) -> Result<(&str, u16), String> {
    let (host, port) = text.rsplit_once(':').ok_or("the port is missing")?;
    let port = port.parse().ok().filter(|port| *port != 0);
    Ok((host.trim_matches(['[', ']']), port.ok_or("the port must be a number from 1 to 65535")?))
}
