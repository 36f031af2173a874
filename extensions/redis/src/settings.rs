//! The URL of a server. No error or warning of this file quotes a part of it that could be a password.
//!
//! The parameter `db` is refused instead of obeyed, because the data of a program that has it is in the database that the
//! path selects.

use parking_lot::Mutex;
use redis::{Client, ConnectionAddr, ConnectionInfo, IntoConnectionInfo as _};
use starlings_runtime::internal::ordered::OrdMap;
use starlings_transport::text;

const FORM: &str = "it must have the form `redis://[user:password@]host[:port][/database]`";
const UNUSED: &str = "a parameter of the Redis URL has no effect: the path selects the database, and `rediss://` turns TLS on";

pub(crate) struct Settings {
    /// The address and the database, without the user and the password.
    pub(crate) name: String,
    /// The password that the program has set.
    pub(crate) password: Mutex<Option<String>>,
    pub(crate) accepts_lost_writes: bool,
    info: ConnectionInfo,
    /// The parameters that name a file.
    paths: OrdMap<String, String>,
}

impl Settings {
    pub(crate) fn parse(url: &str) -> Result<Self, String> {
        let url = text::unquote(url);
        // The part of the password before such a character would be taken for the port or the host.
        let credentials = url.split_once("://").and_then(|(_, rest)| rest.rsplit_once('@'));
        if credentials.is_some_and(|(credentials, _)| credentials.contains(['/', '?', '#'])) {
            return Err("write a `/`, `?` or `#` in the password as `%2F`, `%3F` or `%23`".into());
        }
        let url = redis::parse_redis_url(url).ok_or(FORM)?;
        if !cfg!(feature = "tls") && ["rediss", "valkeys"].contains(&url.scheme()) {
            return Err("`rediss://` needs the feature `tls` of starlings-redis".into());
        }
        let info = url.clone().into_connection_info().map_err(|_| FORM)?;
        let name = format!("redis://{}/{}", info.addr(), info.redis_settings().db());
        if name.contains('=') || url.query_pairs().any(|(_, value)| value.contains("password=")) {
            return Err("parameters must follow a `?`, and be separated by `&`".into());
        }
        let is_tls = matches!(info.addr(), ConnectionAddr::TcpTls { .. });
        let (mut paths, mut follows_password) = (OrdMap::new(), false);
        let mut accepts_lost_writes = false;
        for (key, value) in url.query_pairs().filter(|(_, value)| !value.is_empty()) {
            let is_of_tls = is_tls && ["sslrootcert", "sslcert", "sslkey"].contains(&&*key);
            let is_of_socket =
                url.scheme().ends_with("unix") && ["db", "user", "pass"].contains(&&*key);
            if is_of_tls || key == "password_file" {
                paths.insert(key.to_string(), value.to_string());
            } else if key == "accept_lost_writes" {
                let choice = value.to_lowercase().parse();
                accepts_lost_writes =
                    choice.map_err(|_| "`accept_lost_writes` must be `true` or `false`")?;
            } else if !is_of_socket && key == "db" {
                return Err(format!(
                    "remove the parameter `db`, which has no effect: the path selects the database, so the data is in {name}"
                ));
            } else if !is_of_socket && key != "protocol" {
                let parameter = if follows_password { "(hidden)" } else { &key };
                tracing::warn!(store = name, parameter, "{UNUSED}");
            }
            follows_password |= key.contains("pass") && key != "password_file";
        }
        let settings = Self { name, password: Mutex::default(), accepts_lost_writes, info, paths };
        settings.client().map(|_| settings)
    }

    /// Reads the files each time, so that they can be replaced while the program runs.
    pub(crate) fn client(&self) -> Result<Client, String> {
        let mut login = self.info.redis_settings().clone();
        if let Some(password) = &*self.password.lock() {
            login = login.set_password(password);
        } else if let Some(bytes) = self.file("password_file")? {
            login = login.set_password(String::from_utf8_lossy(&bytes).trim());
        }
        let info = self.info.clone().set_redis_settings(login);
        #[cfg(feature = "tls")]
        if matches!(info.addr(), ConnectionAddr::TcpTls { .. }) {
            let (chain, key) = (self.file("sslcert")?, self.file("sslkey")?);
            // One file may hold both.
            let client_tls = chain.map(|client_cert| redis::ClientTlsConfig {
                client_key: key.unwrap_or_else(|| client_cert.clone()),
                client_cert,
            });
            let root_cert = self.file("sslrootcert")?;
            let certificates = redis::TlsCertificates { client_tls, root_cert };
            return Client::build_with_tls(info, certificates).map_err(|error| error.to_string());
        }
        Client::open(info).map_err(|error| error.to_string())
    }

    fn file(&self, parameter: &str) -> Result<Option<Vec<u8>>, String> {
        let read = |path| text::read(path).map_err(|error| format!("cannot read {path}: {error}"));
        self.paths.get(parameter).map(read).transpose()
    }
}
