use tokio_postgres::config::Host;

use super::*;

fn parse(url: &str) -> Result<Settings, String> {
    Conninfo::parse(url).and_then(Settings::new)
}

#[test]
fn urls_work_as_people_type_them() {
    for (url, name) in [
        (" postgresql://shop:s3cr%40t@db:6432/shop\r\n", "postgres://db:6432/shop"),
        ("\u{feff}\"postgres://shop:s3cret@db/shop\"\n", "postgres://db/shop"),
        ("'postgres://db/shop?sslrootcert=&keepalives_count=3'", "postgres://db/shop"),
        (
            "POSTGRES://shop:s3?cr/t@a,b/shop?sslmode=require&pool_size=2&gssencmode=disable&",
            "postgres://a,b/shop",
        ),
        ("postgres://[::1]/shop?password=s3cret&sslmode=DISABLE", "postgres://[::1]/shop"),
        ("postgres:///shop?host=/run/postgresql", "postgres:///shop"),
        ("postgres://a:1/one?host=b,c&port=2&dbname=other", "postgres://b:2,c:2/other"),
        ("postgres:///shop?host=a&host=b", "postgres://a,b/shop"),
        ("postgres:///shop?host=a&port=1&host=b&port=2", "postgres://a:1,b:2/shop"),
        ("postgres://a:1/shop?host=b&host=c", "postgres://b:1,c:1/shop"),
        (
            "postgres://db/shop?pgbouncer=true&connection_limit=1&supa=base-pooler.x",
            "postgres://db/shop",
        ),
        ("postgres://db/shop?schema=starlings&sslmode=no-verify", "postgres://db/shop"),
        ("host=a host=b dbname=shop", "postgres://b/shop"),
        ("hostaddr=10.0.0.1 dbname=shop", "postgres://10.0.0.1/shop"),
    ] {
        assert_eq!(parse(url).map(|it| it.name).as_deref(), Ok(name));
    }
}

#[test]
fn all_forms_of_one_connection_give_the_same_settings() {
    let forms = [
        r"postgres://shop%40corp:a%20b'%5C+@db:6432/shop?sslmode=require&options=-c%20a='b'",
        r"postgres://other/shop?host=db&port=6432&user=shop@corp&password=a b'\+&ssl=true&options=-c a='b'",
        r"host=db port = 6432 dbname=shop user=shop@corp password='a b\'\\+' sslmode=require options=-c\ a='b'",
    ];
    for settings in forms.map(|it| parse(it).unwrap()) {
        assert_eq!(settings.password().unwrap().unwrap(), br"a b'\+");
        let [host] = &*settings.hosts else { panic!("{:?}", settings.hosts) };
        assert_eq!(host.get_hosts(), [Host::Tcp("db".into())]);
        assert_eq!((host.get_ports(), host.get_ssl_mode()), (&[6432][..], SslMode::Require));
        assert_eq!((host.get_user(), host.get_options()), (Some("shop@corp"), Some("-c a='b'")));
    }
}

#[test]
fn only_a_server_on_this_machine_may_lack_tls_by_default() {
    for (url, mode) in [
        ("postgres://db/shop", SslMode::Require),
        ("postgres://localhost,10.0.0.1/shop", SslMode::Require),
        ("postgres://localhost/shop?hostaddr=10.0.0.1", SslMode::Require),
        ("postgres://db/shop?sslmode=disable", SslMode::Disable),
        ("postgres://db/shop?hostaddr=127.0.0.1", SslMode::Prefer),
        ("postgres://localhost,127.0.0.2,[::1]/shop", SslMode::Prefer),
    ] {
        let hosts = parse(url).unwrap().hosts;
        assert!(hosts.iter().all(|host| host.get_ssl_mode() == mode), "{url}");
    }
}

/// A save and its jobs are in one store if the hosts are equal.
#[test]
fn the_default_port_does_not_make_another_store() {
    let hosts = |url| parse(url).unwrap().hosts;
    assert_eq!(hosts("postgres://db/shop"), hosts("postgres://db:5432/shop"));
}

#[test]
#[cfg(unix)]
fn a_socket_replaces_the_host_and_is_not_encrypted() {
    let hosts = parse("postgres://localhost/shop?host=/run/x&sslmode=require").unwrap().hosts;
    assert_eq!((hosts.len(), hosts[0].get_ssl_mode()), (1, SslMode::Disable));
    assert_eq!(hosts[0].get_hosts(), [Host::Unix("/run/x".into())]);
}

#[test]
fn a_malformed_url_is_refused_with_its_cause_and_without_its_password() {
    for (url, cause) in [
        ("", "must begin with"),
        ("mysql://shop:s3cret@db/shop", "must begin with"),
        ("postgres:/shop:s3cret@db/shop?ssl=true", "must begin with"),
        ("host=db password=my s3cret", "must begin with"),
        ("host=db password='s3cret", "must begin with"),
        ("Host=db;Password=s3cret", "separated by `&`"),
        ("postgres://db/shop&password=s3cret", "must follow a `?`"),
        ("postgres://db/shop?user=shop;password=s3cret", "separated by `&`"),
        ("postgres://shop:x@s3cret@db/shop", "%40"),
        ("postgres://shop:x/y?s3cret=z@db/shop", "unknown"),
        ("postgres://db/shop?password=x&s3cret=1", "unknown"),
        ("postgres://shop:s3cret/shop", "port"),
        ("postgres://shop:s3cret@/shop", "must name a host"),
        ("postgres://shop:s3cret@db/shop?sslmode=on", "`sslmode` must be"),
        ("postgres://shop:s3cret@db/shop?sslmode=", "`sslmode` must be"),
        ("postgres://shop:s3cret@db/shop?channel_binding=", "`channel_binding`"),
        ("postgres://shop:s3cret@db/shop?colours=2", "`colours`"),
        ("postgres://shop:s3cret@db/shop?schema=public", "remove the parameter `schema`"),
        ("postgres://shop:s3cret@db/shop?currentSchema=staging", "a database of its own"),
        ("postgres://db/shop?colours=2&password=s3cret", "`colours`"),
        ("postgres://shop:s3cret@a,b/shop?hostaddr=10.0.0.1", "for each host"),
        ("postgres://shop:s3cret@db/shop?pool_size=0", "`pool_size` must be"),
        (
            "postgres://shop:s3cret@db/shop?sslmode=verify-ca&sslrootcert=/no/such.pem",
            "/no/such.pem",
        ),
    ] {
        let error = parse(url).map(drop).unwrap_err();
        assert!(error.contains(cause) && !error.contains("s3cret"), "{url}: {error}");
    }
}
