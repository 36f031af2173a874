//! The URL of a database. No error of this file quotes a part of it that could be a password.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::net::IpAddr;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use tokio_postgres::Config;
use tokio_postgres::config::{Host, LoadBalanceHosts, TargetSessionAttrs};
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::connection::TIMEOUT;
use crate::tls;

const POOL_SIZE_DEFAULT: usize = 8;
/// The most connections that `pool_size` may ask for. A URL with more is refused.
const POOL_SIZE_MAX: usize = 1024;

/// The parameters that are not passed to the driver. The last three have no effect.
const OWN_PARAMETERS: [&str; 9] = [
    "hostaddr",
    "sslmode",
    "sslrootcert",
    "sslcert",
    "sslkey",
    "pool_size",
    "target_session_attrs",
    "gssencmode",
    "client_encoding",
];

pub(crate) struct Settings {
    pub(crate) hosts: Vec<Config>,
    /// The index of the host that has accepted the latest connection.
    pub(crate) working_host: AtomicUsize,
    /// The time limit for the whole handshake with one host.
    pub(crate) connect_timeout: Duration,
    pub(crate) pool_size: usize,
    /// The hosts and the database, without the user and the password.
    pub(crate) name: String,
    parameters: BTreeMap<String, String>,
}

impl Settings {
    pub(crate) fn parse(url: &str) -> Result<Self, String> {
        Self::parse_trimmed(url.trim()).map_err(|why| format!("invalid PostgreSQL URL: {why}"))
    }

    /// Reads the certificates each time, so that they can be replaced while the program runs.
    pub(crate) fn tls(&self) -> Result<MakeRustlsConnect, String> {
        tls::connector(&self.parameters).map(|(_, connector)| connector)
    }

    fn parse_trimmed(url: &str) -> Result<Self, String> {
        let is_known = |scheme: &str| {
            ["postgres", "postgresql"].iter().any(|known| scheme.eq_ignore_ascii_case(known))
        };
        let (_, rest) = url
            .split_once("://")
            .filter(|(scheme, _)| is_known(scheme))
            .ok_or("it must begin with `postgres://`")?;
        let (credentials, location) = rest.split_at(rest.find('@').map_or(0, |at| at + 1));
        if location.contains('@')
            || credentials.split_once('?').is_some_and(|(_, query)| query.contains('='))
        {
            return Err(
                "write `@` and `?` in the user, the password or a parameter as `%40` and `%3F`"
                    .to_owned(),
            );
        }
        let (location, query) = location.split_once('?').unwrap_or((location, ""));
        let mut parameters = BTreeMap::new();
        let mut others = Vec::new();
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            match form_urlencoded::parse(pair.as_bytes()).next() {
                Some((name, value)) if OWN_PARAMETERS.contains(&&*name) => {
                    _ = parameters.insert(name.into_owned(), value.into_owned());
                }
                Some((name, value)) if name == "channel_binding" => {
                    parameters.insert(name.into_owned(), value.into_owned());
                    others.push(pair);
                }
                Some(_) | None => others.push(pair),
            }
        }
        let (mode, _) = tls::connector(&parameters)?;
        let (hosts, database) = location.split_once('/').unwrap_or((location, ""));
        let addresses = addresses_of(parameters.get("hostaddr"), hosts.split(',').count())?;
        let config = |(index, host)| {
            let mut config = parse_config(&format!(
                "postgres://{credentials}{host}/{database}?{}",
                others.join("&")
            ))?;
            config.ssl_mode(mode);
            if let Some(&address) = addresses.get::<usize>(index) {
                config.hostaddr(address);
            }
            Ok(config)
        };
        let hosts = hosts.split(',').enumerate().map(config).collect::<Result<Vec<_>, String>>()?;
        let pool_size =
            parameters.get("pool_size").map_or(Some(POOL_SIZE_DEFAULT), |size| size.parse().ok());
        let pool_size = pool_size.filter(|size| (1..=POOL_SIZE_MAX).contains(size));
        let default_timeout = if hosts.len() > 1 { TIMEOUT / 2 } else { TIMEOUT };
        Ok(Self {
            connect_timeout: hosts
                .first()
                .and_then(Config::get_connect_timeout)
                .map_or(default_timeout, |time| TIMEOUT.min(*time)),
            hosts,
            working_host: AtomicUsize::new(0),
            pool_size: pool_size.ok_or("`pool_size` must be a number from 1 to 1024")?,
            name: format!("postgres://{location}"),
            parameters,
        })
    }
}

fn addresses_of(list: Option<&String>, host_count: usize) -> Result<Vec<IpAddr>, String> {
    let Some(list) = list else { return Ok(Vec::new()) };
    let addresses: Option<Vec<_>> = list.split(',').map(|it| it.trim().parse().ok()).collect();
    addresses
        .filter(|it| it.len() == host_count)
        .ok_or_else(|| "`hostaddr` must have one IP address for each host".to_owned())
}

fn parse_config(url: &str) -> Result<Config, String> {
    let mut config = url.parse::<Config>().map_err(|error| match error.source() {
        // An `&` in that password would make its rest look like a parameter.
        Some(_) if url.contains("password=") => {
            "a parameter is unknown, or has an invalid value".to_owned()
        }
        Some(cause) => cause.to_string(),
        None => error.to_string(),
    })?;
    if config.get_hosts().iter().all(|host| *host == Host::Tcp(String::new())) {
        return Err("it must name a host".to_owned());
    }
    config.target_session_attrs(TargetSessionAttrs::ReadWrite);
    // Each `Config` has one host, so this shuffles its addresses. Otherwise every attempt would time out on an
    // unresponsive first address.
    config.load_balance_hosts(LoadBalanceHosts::Random);
    if config.get_application_name().is_none() {
        config.application_name("starlings");
    }
    Ok(config)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_work_as_people_type_them() {
        for (url, name) in [
            (" postgresql://shop:s3cr%40t@db:6432/shop\r\n", "postgres://db:6432/shop"),
            (
                "POSTGRES://shop:s3?cr/t@a,b/shop?sslmode=require&pool_size=2&gssencmode=disable&",
                "postgres://a,b/shop",
            ),
            ("postgres://[::1]/shop?password=s3cret&sslmode=DISABLE", "postgres://[::1]/shop"),
            ("postgres:///shop?host=/run/postgresql", "postgres:///shop"),
        ] {
            assert_eq!(Settings::parse(url).map(|it| it.name).as_deref(), Ok(name));
        }
    }

    #[test]
    fn a_malformed_url_is_refused_with_its_cause_and_without_its_password() {
        for (url, cause) in [
            ("", "must begin with"),
            ("mysql://shop:s3cret@db/shop", "must begin with"),
            ("host=db password=s3cret", "must begin with"),
            ("postgres://shop:x@s3cret@db/shop", "%40"),
            ("postgres://db/shop?user=shop@corp&password=s3cret", "%40"),
            ("postgres://db/shop?password=x&s3cret=1", "unknown"),
            ("postgres://shop:s3cret/shop", "port"),
            ("postgres://shop:s3cret@/shop", "must name a host"),
            ("postgres://shop:s3cret@db/shop?sslmode=on", "`sslmode` must be"),
            ("postgres://shop:s3cret@db/shop?colours=2", "colours"),
            ("postgres://shop:s3cret@a,b/shop?hostaddr=10.0.0.1", "for each host"),
            ("postgres://shop:s3cret@db/shop?pool_size=0", "`pool_size` must be"),
            (
                "postgres://shop:s3cret@db/shop?sslmode=verify-ca&sslrootcert=/no/such.pem",
                "/no/such.pem",
            ),
        ] {
            let error = Settings::parse(url).map(drop).unwrap_err();
            assert!(error.contains(cause) && !error.contains("s3cret"), "{url}: {error}");
        }
    }
}
