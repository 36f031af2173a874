//! The two forms of a connection string that libpq reads: a URL, and `name=value` pairs.
//!
//! No error of this file quotes a part of the string that could be a password.
//!
//! The driver adds a second `host` where libpq replaces the first, so the crate parses the string itself, and builds
//! the driver's settings and the store's name from the result. Several `host` parameters of a URL still form a list,
//! because programs rely on their failover.

use percent_encoding::percent_decode_str;
use starlings_runtime::internal::ordered::OrdMap;
use starlings_transport::text;

const FORM: &str = "it must begin with `postgres://`, or have the form `host=… user=…`";
pub(crate) const ESCAPES: &str =
    "write `@`, `?` and `&` in the user or the password as `%40`, `%3F` and `%26`";

/// The parameters that count as absent if they are empty. An unset variable in `sslmode=$MODE` must not turn a check off.
const MAY_BE_EMPTY: &str = "host port user dbname sslrootcert sslcert sslkey password_file";

/// A password need not be UTF-8.
type Pairs = Vec<(String, Vec<u8>)>;

/// The parameters of a connection string. The last value of each wins.
#[derive(Default)]
pub(crate) struct Conninfo {
    pub(crate) values: OrdMap<String, String>,
    pub(crate) password: Option<Vec<u8>>,
    /// Whether a `host` has replaced an earlier one.
    pub(crate) replaces_host: bool,
    /// The names that may be the rest of a password that was not escaped.
    pub(crate) unsafe_names: Vec<String>,
}

impl Conninfo {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let text = text::unquote(text);
        let is_known = |scheme: &str| matches!(&*scheme.to_lowercase(), "postgres" | "postgresql");
        let (location, options) = match text.split_once("://") {
            Some((scheme, rest)) if is_known(scheme) => split_url(rest)?,
            Some(_) | None => (Vec::new(), split_pairs(text).ok_or(FORM)?),
        };
        // The options may still belong to a password if an `@` follows them, or if `password` precedes them.
        let has_at = options.iter().any(|(_, value)| value.contains(&b'@'));
        let is_safe = |(name, _): &&(String, _)| name != "password" && !has_at;
        let unsafe_names = options.iter().skip_while(is_safe).map(|it| it.0.clone()).collect();
        let mut info = Self { unsafe_names, ..Self::default() };
        for (name, bytes) in location.into_iter().chain(options) {
            let value = String::from_utf8_lossy(&bytes).into_owned();
            let is_ssl = name == "ssl" && matches!(&*value, "true" | "require");
            let (name, value) =
                if is_ssl { ("sslmode".into(), "require".into()) } else { (name, value) };
            info.replaces_host |= name == "host" && info.get("host").is_some();
            if name == "password" {
                info.password = Some(bytes);
            } else if value.to_lowercase().contains("password=") {
                // The server would quote it as a part of the user or the database.
                return Err("parameters must follow a `?`, and be separated by `&`".to_owned());
            } else if value.is_empty() && MAY_BE_EMPTY.split(' ').any(|it| it == name) {
                info.values.remove(&name);
            } else {
                info.values.insert(name, value);
            }
        }
        Ok(info)
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }
}

/// Returns the parameters before and after the `?` of `user:password@host:port,host:port/database?name=value`.
fn split_url(url: &str) -> Result<(Pairs, Pairs), &'static str> {
    let reaches_query = |text: &str| {
        text.split_once('?').is_some_and(|(path, query)| path.contains('/') && query.contains('='))
    };
    let (credentials, rest) =
        url.split_once('@').filter(|(before, _)| !reaches_query(before)).unwrap_or(("", url));
    let (location, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (authority, database) = location.split_once('/').unwrap_or((location, ""));
    let (hosts, ports): (Vec<_>, Vec<_>) = authority.split(',').map(split_port).unzip();
    let (hosts, ports) = (hosts.join(","), ports.join(","));
    let pair = |(name, value): (&str, &str)| {
        (percent_decode_str(name).decode_utf8_lossy().into(), percent_decode_str(value).collect())
    };
    let parts = [("host", &*hosts), ("port", &ports), ("dbname", database)];
    let login = ["user", "password"].into_iter().zip(credentials.splitn(2, ':'));
    let options = query.split('&').filter(|it| !it.is_empty());
    let options: Option<_> = options.map(|it| it.split_once('=').map(pair)).collect();
    let mut options: Pairs = options.filter(|_| !location.contains('@')).ok_or(ESCAPES)?;
    // libpq would use only the last of `?host=a&host=b`, but programs rely on a failover between them.
    if options.iter().filter(|it| it.0 == "host").count() > 1 {
        for name in ["host", "port"] {
            let all = Vec::from_iter(options.extract_if(.., |it| it.0 == name).map(|it| it.1));
            options.extend((!all.is_empty()).then(|| (name.to_owned(), all.join(&b','))));
        }
    }
    Ok((parts.into_iter().chain(login).map(pair).collect(), options))
}

fn split_port(address: &str) -> (&str, &str) {
    match address.strip_prefix('[').and_then(|it| it.split_once(']')) {
        Some((host, rest)) => (host, rest.strip_prefix(':').unwrap_or(rest)),
        None => address.split_once(':').unwrap_or((address, "")),
    }
}

/// Reads `name=value name = 'a value'`, in which a backslash escapes the next character.
fn split_pairs(mut text: &str) -> Option<Pairs> {
    let mut pairs = Vec::new();
    while pairs.is_empty() || !text.is_empty() {
        let (name, rest) = text.split_once('=')?;
        let (name, rest) = (name.trim(), rest.trim_start());
        name.chars().all(|it| it.is_ascii_alphabetic() || it == '_').then_some(())?;
        let is_quoted = rest.starts_with('\'');
        let (mut letters, mut value) =
            (rest.strip_prefix('\'').unwrap_or(rest).chars(), String::new());
        loop {
            match letters.next() {
                Some('\\') => value.extend(letters.next()),
                Some('\'') if is_quoted => break,
                Some(letter) if is_quoted || !letter.is_whitespace() => value.push(letter),
                None if is_quoted => return None,
                Some(_) | None => break,
            }
        }
        pairs.push((name.to_owned(), value.into_bytes()));
        text = letters.as_str();
    }
    Some(pairs)
}
