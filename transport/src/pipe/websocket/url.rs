//! Addresses of WebSocket pipes.

use tokio_tungstenite::tungstenite::http::Uri;

/// A checked address.
#[derive(Debug, Clone)]
pub(super) struct Url {
    pub(super) is_secure: bool,
    /// `host:port`, with the default port of the scheme if none is given. The port is not checked.
    pub(super) host_port: String,
    /// The URL as it appears in requests, with a path.
    pub(super) uri: Uri,
    /// Path and query; empty if there is none.
    path: String,
}

impl Url {
    /// Parses `ws://host:port/path?query`; everything after the host may be left out.
    pub(super) fn parse(address: &str) -> Result<Self, String> {
        let form = "the address must have the form ws://host:port/path or wss://host:port/path";
        let (scheme, rest) = address.split_once("://").ok_or(form)?;
        let (is_secure, port) = match scheme {
            "ws" => (false, "80"),
            "wss" => (true, "443"),
            _ => return Err(form.to_owned()),
        };
        let (authority, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        if authority.contains('@') || rest.contains('#') {
            return Err("the address must not contain a user name, password or fragment".to_owned());
        }
        let has_port = authority.contains(':') && !authority.ends_with(']');
        let host_port = match has_port {
            true => authority.to_owned(),
            false => format!("{authority}:{port}"),
        };
        if host_port.starts_with(':') {
            return Err("the host is missing".to_owned());
        }
        let slash = if path.starts_with('/') { "" } else { "/" };
        let uri = format!("{scheme}://{authority}{slash}{path}");
        let uri = Uri::try_from(uri).map_err(|error| error.to_string())?;
        Ok(Self { is_secure, host_port, uri, path: path.to_owned() })
    }

    /// The same URL with a different host and port.
    pub(super) fn at(&self, host_port: &str) -> String {
        let scheme = if self.is_secure { "wss" } else { "ws" };
        format!("{scheme}://{host_port}{}", self.path)
    }

    /// Whether a listener at this address accepts a request for `uri`. Without a path, it accepts all.
    pub(super) fn admits(&self, uri: &Uri) -> bool {
        self.path.is_empty() || uri.path_and_query() == self.uri.path_and_query()
    }
}
