//! What the parameters of a connection string mean. No error of this file quotes a value, other than the path of a file.

use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use parking_lot::Mutex;
use starlings_transport::text;
use tokio_postgres::Config;
use tokio_postgres::config::{SslMode, TargetSessionAttrs};

use crate::connection::TIMEOUT;
use crate::conninfo::{Conninfo, ESCAPES};
use crate::tls;

const POOL_SIZE_DEFAULT: usize = 8;
/// The most connections that `pool_size` may ask for. A URL with more is refused.
const POOL_SIZE_MAX: usize = 1024;

/// The parameters that this crate applies, instead of the driver.
const OWN: &str = "host hostaddr port sslmode sslrootcert sslcert sslkey pool_size password_file";

/// The parameters of libpq that have no effect. Its other ones that the driver lacks restrict the connection, and are refused.
const UNUSED: &str = "client_encoding fallback_application_name gssdelegation gssencmode gsslib krbsrvname \
    load_balance_hosts sslcompression sslsni target_session_attrs";

/// The parameters that hosted databases add for other clients and their pools. None affects security or the place of the data.
const OF_OTHER_CLIENTS: &str = "pgbouncer supa workaround uselibpqcompat connection_limit pool pool_mode pool_timeout \
    pool_max_conns pool_min_conns socket_timeout statement_cache_size prepared_statements prepareThreshold \
    default_query_exec_mode encoding charset serverVersion reconnect";

/// The parameters with which other clients choose a schema.
const OF_SCHEMA: &str = "schema currentSchema search_path";

pub(crate) struct Settings {
    /// Each has one host.
    pub(crate) hosts: Vec<Config>,
    /// How many hosts have failed, which selects the host and the address to try first.
    pub(crate) failed_count: AtomicUsize,
    /// The time limit for the whole handshake with one address.
    pub(crate) connect_timeout: Duration,
    pub(crate) pool_size: usize,
    /// The hosts and the database, without the user and the password.
    pub(crate) name: String,
    pub(crate) info: Conninfo,
    /// The password that the program has set.
    pub(crate) password: Mutex<Option<Vec<u8>>>,
    /// The `store_id` that a connection has read last.
    pub(crate) latest_id: Mutex<Option<String>>,
}

impl Settings {
    pub(crate) fn new(info: Conninfo) -> Result<Self, String> {
        let (mode, _) = tls::connector(&info)?;
        let common = driver_config(&info)?;
        let list = |name| Vec::from_iter(info.get(name).into_iter().flat_map(|it| it.split(',')));
        let (addresses, ports) = (list("hostaddr"), list("port"));
        let names = list(if info.get("host").is_some() { "host" } else { "hostaddr" });
        let count = names.len();
        if count == 0 || names.contains(&"") {
            return Err("it must name a host".to_owned());
        } else if ![0, count].contains(&addresses.len()) || ![0, 1, count].contains(&ports.len()) {
            return Err("`hostaddr` and `port` must have one value for each host".to_owned());
        }
        let (mut hosts, mut labels) = (Vec::new(), Vec::new());
        for (index, name) in names.into_iter().enumerate() {
            let mut config = common.clone();
            // As in libpq, a Unix socket is never encrypted.
            let is_socket = name.starts_with('/');
            config.host(name).ssl_mode(if is_socket { SslMode::Disable } else { mode });
            let mut label = if name.contains(':') { format!("[{name}]") } else { name.to_owned() };
            let port = ports.iter().cycle().nth(index).filter(|it| !it.is_empty());
            let number = port.map_or(Ok(5432), |it| it.parse());
            config.port(number.map_err(|_| format!("the port is invalid; {ESCAPES}"))?);
            label.extend(port.map(|it| format!(":{it}")));
            if let Some(address) = addresses.get(index).map(|it| it.trim().parse()) {
                config.hostaddr(address.map_err(|_| "`hostaddr` must be an IP address")?);
            }
            hosts.push(config);
            labels.extend((!is_socket).then_some(label));
        }
        let pool_size = info.get("pool_size").map_or(Some(POOL_SIZE_DEFAULT), |it| it.parse().ok());
        let pool_size = pool_size.filter(|size| (1..=POOL_SIZE_MAX).contains(size));
        let default_timeout = if hosts.len() > 1 { TIMEOUT / 2 } else { TIMEOUT };
        let database = info.get("dbname").map(|it| format!("/{it}")).unwrap_or_default();
        let store = format!("postgres://{}{database}", labels.join(","));
        if info.replaces_host {
            tracing::warn!(
                store,
                "`host` replaces the earlier host; to use both, write `host=a,b`"
            );
        }
        if info.get("options").is_some_and(|it| it.contains("search_path")) {
            tracing::warn!(store, "`search_path` does not move the schema `starlings`");
        }
        let given_timeout = common.get_connect_timeout();
        Ok(Self {
            connect_timeout: given_timeout.map_or(default_timeout, |it| TIMEOUT.min(*it)),
            hosts,
            failed_count: AtomicUsize::new(0),
            pool_size: pool_size.ok_or("`pool_size` must be a number from 1 to 1024")?,
            name: store,
            info,
            password: Mutex::default(),
            latest_id: Mutex::default(),
        })
    }

    /// The password for a new connection.
    pub(crate) fn password(&self) -> Result<Option<Vec<u8>>, String> {
        match (self.password.lock().clone(), self.info.get("password_file")) {
            (None, Some(path)) => Ok(Some(text::trim(&tls::read(path)?).to_vec())),
            (set, _) => Ok(set.or_else(|| self.info.password.clone())),
        }
    }
}

/// What all hosts have in common.
fn driver_config(info: &Conninfo) -> Result<Config, String> {
    let mut pairs = "application_name=starlings".to_owned();
    let is_in = |list: &str, name: &str| list.split(' ').any(|it| it == name);
    for (name, value) in info.values.iter().filter(|it| !is_in(OWN, it.0)) {
        let known_as = if name == "keepalives_count" { "keepalives_retries" } else { name };
        let is_word = name.chars().all(|it| it.is_ascii_graphic() && it != '=') && !name.is_empty();
        if is_in(OF_SCHEMA, name) {
            if value != "starlings" {
                return Err(format!(
                    "the data is always in the schema `starlings`: remove the parameter `{name}`, and give each cluster a database of its own"
                ));
            }
        } else if !is_in(UNUSED, name) && !is_in(OF_OTHER_CLIENTS, name) {
            pairs += &format!(" {known_as}='{}'", value.replace('\\', r"\\").replace('\'', r"\'"));
        } else if !is_in("disable read-write primary utf8", &value.to_lowercase()) {
            // Those values describe what happens anyway.
            tracing::warn!(parameter = name, "a parameter of the PostgreSQL URL has no effect");
        }
        if !is_word || pairs.parse::<Config>().is_err() {
            let is_safe = is_word && !info.unsafe_names.contains(name);
            let name = if is_safe { &format!("`{name}`") } else { "after the password" };
            return Err(format!(
                "the parameter {name} is unknown, or has an invalid value: correct or remove it"
            ));
        }
    }
    let mut config = pairs.parse::<Config>().map_err(|error| error.to_string())?;
    config.target_session_attrs(TargetSessionAttrs::ReadWrite);
    Ok(config)
}

#[cfg(test)]
mod tests;
