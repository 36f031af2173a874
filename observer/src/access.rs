//! Access control: the token, clients on other machines, and the `Host` header of local clients.

use std::fmt;
use std::io;
use std::net::IpAddr;

use hyper::http::uri::Authority;
use rand::TryRng as _;
use rand::rngs::SysRng;
use starlings::runtime::internal::text::is_blank;
use subtle::ConstantTimeEq as _;

use crate::ObserverError;

/// Shortest token, in bytes. Wrong tokens are rejected without delay, so a short one could be guessed.
pub(crate) const TOKEN_BYTES_MIN: usize = 16;

/// Longest token, in bytes. It must fit into the headers of a request.
const TOKEN_BYTES_MAX: usize = 1024;

/// A secret that `Debug` does not print.
pub(crate) struct Token(String);

#[derive(Debug)]
pub(crate) struct Access {
    token: Token,
    /// Whether the token was configured explicitly, which implies that other machines are meant to use it.
    is_configured: bool,
    hosts: Vec<String>,
}

impl Token {
    /// Creates a token, stripping the byte order mark and white space that editors and `echo` add.
    pub(crate) fn of(text: &str) -> Self {
        Self(text.trim_matches(is_blank).to_owned())
    }

    fn is_valid(&self) -> bool {
        (TOKEN_BYTES_MIN..=TOKEN_BYTES_MAX).contains(&self.0.len())
            && self.0.bytes().all(|byte| byte.is_ascii_graphic())
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token")
    }
}

impl Access {
    pub(crate) fn new(token: Option<Token>, hosts: Vec<String>) -> Result<Self, ObserverError> {
        match token {
            Some(token) if token.is_valid() => Ok(Self { token, is_configured: true, hosts }),
            Some(_) => Err(ObserverError::BadToken),
            None => Ok(Self { token: Token(random_text()?), is_configured: false, hosts }),
        }
    }

    pub(crate) fn token_in_url(&self) -> String {
        form_urlencoded::byte_serialize(self.token.0.as_bytes()).collect()
    }

    /// Whether the client may load the page and present a token.
    pub(crate) fn allows_page(&self, caller: IpAddr) -> bool {
        self.is_configured || is_local(caller)
    }

    /// Guards against DNS rebinding: a local browser that was led here by a foreign name sends that name as its `Host`.
    pub(crate) fn allows_host(&self, caller: IpAddr, host: Option<&[u8]>) -> bool {
        let Some(host) = host.filter(|_| is_local(caller)) else { return true };
        let Ok(authority) = Authority::try_from(host) else { return false };
        let name = authority.host();
        let is_named = |allowed: &str| name.eq_ignore_ascii_case(allowed.trim());
        name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || is_named("localhost")
            || self.hosts.iter().any(|allowed| is_named(allowed))
    }

    pub(crate) fn allows_bearer(&self, authorization: Option<&[u8]>) -> bool {
        let Some((scheme, token)) = authorization.and_then(|it| it.split_at_checked(7)) else {
            return false;
        };
        scheme.eq_ignore_ascii_case(b"Bearer ")
            && token.trim_ascii().ct_eq(self.token.0.as_bytes()).into()
    }
}

fn is_local(caller: IpAddr) -> bool {
    caller.to_canonical().is_loopback()
}

/// Returns 128 random bits from the operating system, in hexadecimal.
pub(crate) fn random_text() -> io::Result<String> {
    let mut bytes = [0; 16];
    SysRng.try_fill_bytes(&mut bytes).map_err(|error| io::Error::other(error.to_string()))?;
    Ok(format!("{:032x}", u128::from_le_bytes(bytes)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOCAL: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);
    const REMOTE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 7));

    #[test]
    fn other_machines_get_the_page_only_if_the_token_was_set() {
        let random = Access::new(None, Vec::new()).unwrap();
        assert!(random.allows_page(LOCAL) && !random.allows_page(REMOTE));
        assert!(random.allows_page("::ffff:127.0.0.1".parse().unwrap()));
        let set = Access::new(Some(Token::of("\u{feff}0123456789abcdef\r\n")), Vec::new()).unwrap();
        assert!(set.allows_page(REMOTE) && set.allows_bearer(Some(b"bearer 0123456789abcdef")));
        assert!(!set.allows_bearer(Some(b"Bearer 0123456789abcde")) && !set.allows_bearer(None));
        assert!(!format!("{set:?}").contains("0123"));
    }

    #[test]
    fn a_caller_of_this_machine_names_an_address_or_a_host_that_is_allowed() {
        let access = Access::new(None, vec!["proxy.example".to_owned()]).unwrap();
        let allows = |caller, host: &str| access.allows_host(caller, Some(host.as_bytes()));
        for host in ["localhost:1", "LOCALHOST", "[::1]:9", "10.0.0.5:9911", "proxy.example:443"] {
            assert!(allows(LOCAL, host), "{host}");
        }
        for host in ["evil.example", "localhost.evil.example", "127.0.0.1.evil.example", "", "a b"]
        {
            assert!(!allows(LOCAL, host) && allows(REMOTE, host), "{host}");
        }
    }
}
