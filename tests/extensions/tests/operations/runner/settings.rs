//! Settings as people type them, and the ones that are refused.

use starlings_runner::{Settings, SettingsError};

const VOTER: &[(&str, &str)] = &[
    ("NODE", "shop@h1"),
    ("COOKIE", "a S3cret of the cluster"),
    ("LISTEN", "0.0.0.0:4040"),
    ("ADVERTISE", "h1:4040"),
    ("DISCOVER", "hosts:h2:4040,h3:4040 dns:shop:4040"),
    ("VOTERS", "shop@h1,shop@h2,shop@h3"),
    ("STORE", "/var/lib/My Shop"),
    ("TLS_CERT_FILE", "/tls/Node.pem"),
    ("TLS_KEY_FILE", "/tls/Node.key"),
    ("TLS_CA_FILE", "/tls/CA.pem"),
    ("OBSERVER", "0.0.0.0:9911"),
    ("OBSERVER_TOKEN", "S3cret-token-of-the-page"),
    ("NAMES", "off"),
    ("RECOVERY", "detour"),
    ("ENCRYPTION", "off"),
    ("CREATE_UNTIL", "2020-01-05"),
    ("GRACE_PERIOD", "45"),
];

const URL: &str = "postgres://shop:S3cret@db/shop";

/// Parses `VOTER` with changes. The value `-` removes a variable.
fn voter_with(changes: &[(&str, &str)]) -> Result<Settings, SettingsError> {
    let kept = VOTER.iter().filter(|(name, _)| changes.iter().all(|(other, _)| other != name));
    parse(&kept.chain(changes).filter(|(_, value)| *value != "-").copied().collect::<Vec<_>>())
}

fn parse(variables: &[(&str, &str)]) -> Result<Settings, SettingsError> {
    Settings::parse("shop", variables.iter().map(|(name, it)| (format!("STARLINGS_{name}"), it)))
}

#[test]
fn without_variables_a_node_is_the_only_voter_of_a_local_folder() {
    assert_eq!(
        Settings::parse("shop", [("PATH", "/bin")]).unwrap().to_string(),
        "NODE=shop@localhost STORE=./shop-data TABLES=./shop-data VOTERS=shop@localhost GRACE_PERIOD=30s"
    );
}

#[test]
fn quotes_spaces_commas_and_line_ends_give_the_clean_settings() {
    let clean = voter_with(&[]).unwrap();
    for (name, value) in VOTER {
        let forms =
            ["\"{}\"", "'{}'", "  {} ", "{}\r\n", "\u{feff}{}", " \" {} \",\n", "{},", "'{},'"];
        let is_secret = value.contains("S3cret");
        for form in &forms[..if is_secret { 6 } else { 8 }] {
            let value = form.replace("{}", value);
            assert_eq!(voter_with(&[(name, &value)]).as_ref(), Ok(&clean), "{name}={value:?}");
        }
    }
    for change in [
        ("VOTERS", "shop@h1, shop@h2 ,\nshop@h3,"),
        ("VOTERS", "\"shop@h1\", \"shop@h2\", \"shop@h3\""),
        ("VOTERS", "shop@h1 shop@h2 shop@h3"),
        ("DISCOVER", "HOSTS: h2:4040, h3:4040,\nDns:shop:4040"),
        ("DISCOVER", "'hosts:h2:4040,h3:4040', 'dns:shop:4040'"),
        ("DISCOVER", "hosts:h2:4040,h3:4040,dns:shop:4040"),
        ("NAMES", "OFF"),
        ("NAMES", ""),
        ("RECOVERY", "Detour"),
        ("ENCRYPTION", "OFF"),
        ("GRACE_PERIOD", "45 S"),
        ("GRACE_PERIOD", "45 seconds"),
        ("GRACE_PERIOD", "0m45s"),
        ("GRACE_PERIOD", "0.75min"),
        ("LISTEN", "*:4040"),
        ("OBSERVER", ":9911"),
        ("TABLES", " "),
    ] {
        assert_eq!(voter_with(&[change]).as_ref(), Ok(&clean), "{change:?}");
    }
}

#[test]
fn letter_case_matters_only_in_secrets_paths_and_node_names() {
    let lower = VOTER.iter().map(|(name, it)| (format!("starlings_{}", name.to_lowercase()), it));
    assert_eq!(Settings::parse("shop", lower), voter_with(&[]));
    assert_eq!(parse(&[("STORE", "Memory")]), parse(&[("STORE", "memory")]));
    let on = |url| voter_with(&[("STORE", url), ("VOTERS", "-")]).unwrap();
    assert_eq!(on("POSTGRES://shop:S3cret@db/shop"), on(URL));
    assert_ne!(on("postgres://shop:s3cret@db/shop"), on(URL));
    for (name, one, other) in [
        ("STORE", "./Data", "./data"),
        ("COOKIE", "Secret", "secret"),
        ("COOKIE", "secret,", "secret"),
    ] {
        assert_ne!(voter_with(&[(name, one)]).unwrap(), voter_with(&[(name, other)]).unwrap());
    }
    let twice = [("STARLINGS_STORE", "/a"), ("starlings_store", "/b")];
    assert!(Settings::parse("shop", twice).unwrap_err().to_string().contains("set twice"));
}

#[test]
fn a_misspelt_variable_is_refused_with_the_nearest_one() {
    for (name, nearest) in [
        ("STARLINGS_STOER", "STORE"),
        ("STARLING_STORE", "STORE"),
        ("STARLINGS_STORE_URL", "STORE"),
        ("STARLINGS_NAME", "NODE"),
        ("STARLINGS_VOTER", "VOTERS"),
        ("STARLINGS_DISCOVERY", "DISCOVER"),
        ("STARLINGS_COOKIEFILE", "COOKIE_FILE"),
        ("STARLINGS_GRACE", "GRACE_PERIOD"),
        ("STARLINGS_LABEL", "LABELS"),
        ("STARLING_LABELS", "LABELS"),
        ("STARLINGS_RECOVER", "RECOVERY"),
    ] {
        assert_eq!(
            Settings::parse("shop", [(name, "x")]).unwrap_err().to_string(),
            format!("{name} is not a setting; the nearest one is STARLINGS_{nearest}")
        );
    }
    let settings = parse(&[("NO_SKIP", "1")]).unwrap();
    assert!(settings.warnings()[0].starts_with("STARLINGS_NO_SKIP is not a setting; the nearest"));
}

#[test]
fn the_variables_of_kubernetes_services_and_of_tests_are_ignored() {
    let of_service =
        "SERVICE_HOST SERVICE_PORT SERVICE_PORT_HTTP PORT PORT_80_TCP PORT_80_TCP_ADDR";
    let names = of_service.split(' ').flat_map(|it| [it.to_owned(), format!("STORE_{it}")]);
    let names: Vec<_> = names.chain(["SEED", "SEEDS", "SCHEMAS"].map(str::to_owned)).collect();
    assert_eq!(parse(&names.iter().map(|it| (&**it, "1")).collect::<Vec<_>>()), parse(&[]));
}

#[test]
fn settings_that_would_lose_data_or_calls_are_refused_with_the_remedy() {
    let on_postgres = [("STORE", URL), ("VOTERS", "-"), ("DISCOVER", "-")];
    let cases: &[(&[(&str, &str)], &str)] = &[
        (&[("LISTEN", "4040")], "LISTEN must be a host and a port"),
        (&[("VOTERS", "-")], "VOTERS must list the voters"),
        (&[("VOTERS", "shop@h1,shop@h2")], "VOTERS must list 1, 3, 5 or 7"),
        (&[("VOTERS", "shop@h1,shop@h2,shop@H2")], "VOTERS must list each node once"),
        (&[("VOTERS", "h1,h2,h3")], "VOTERS must list each node once, by a name such as"),
        (&[("NODE", "Shop@h1")], "VOTERS must have this node's name in the same letter case"),
        (&[("DISCOVER", "-")], "VOTERS lists other nodes"),
        (&[("STORE", URL)], "VOTERS is set, but the store is a database: copy"),
        (&[("STORE", URL), ("TABLES", "/data"), ("VOTERS", "-")], "VOTERS must list the voters"),
        (&[("STORE", "memory")], "VOTERS lists several nodes, so the tables must be in a folder"),
        (&[("STORE", URL), ("TABLES", "memory")], "VOTERS lists several nodes"),
        (&[("STORE", "-")], "STORE must be a folder"),
        (&[("STORE", "")], "STORE must be a folder"),
        (&[("STORE", "memroy")], "STORE must be a folder"),
        (&[("STORE", "$(DATABASE_URL)")], "STORE must be a folder"),
        (&[("STORE", "mysql://shop:S3cret@db/shop")], "STORE must be a folder"),
        (&[("STORE", "host=db password=S3cret")], "STORE must be a folder"),
        (&[("TABLES", "/data")], "TABLES must be"),
        (&[("NODE", "-")], "NODE must"),
        (&[("NODE", "shop@$(POD)")], "NODE must"),
        (&[("COOKIE", "")], "COOKIE or STARLINGS_COOKIE_FILE must"),
        (&[("LISTEN", "-")], "LISTEN must"),
        (&[on_postgres[0], on_postgres[1], on_postgres[2], ("ADVERTISE", "-")], "ADVERTISE must"),
        (&[("TLS_KEY_FILE", "-")], "TLS_CERT_FILE, STARLINGS_TLS_KEY_FILE and"),
        (&[("TLS_KEY_FILE", "-----BEGIN PRIVATE KEY-----\nS3cret")], "TLS_KEY_FILE must not"),
        (&[("TLS_KEY_FILE", "LS0tLS1CRUdJTiBQS3cret")], "TLS_KEY_FILE must not contain PEM"),
        (&[("TLS_KEY", "-----BEGIN PRIVATE KEY-----\nS3cret")], "TLS_KEY is not a setting"),
        (&[("CREATE_UNTIL", "true")], "CREATE_UNTIL must"),
        (&[("STORE", "-"), ("VOTERS", "-"), ("DISCOVER", "-")], "STORE must be a folder"),
        (&[("COPY_TO", "mysql://shop:S3cret@db")], "COPY_TO must be a postgres://"),
        (&[("COPY_TO", "postgres://db?options=-csearch_path=a")], "COPY_TO must not set"),
        (&[("CREATE", "false")], "CREATE must"),
        (&[("GRACE_PERIOD", "-1m")], "GRACE_PERIOD must"),
        (&[("NAMES", "no")], "NAMES must"),
        (&[("ENCRYPTION", "no")], "ENCRYPTION must be `on` or `off`"),
        (&[("RECOVERY", "on")], "RECOVERY must be `off`, `resume` or `detour`"),
        (&[("GRACE_PERIOD", "0")], "GRACE_PERIOD must"),
        (&[("GRACE_PERIOD", "30000")], "GRACE_PERIOD must"),
        (&[("GRACE_PERIOD", "30ms")], "GRACE_PERIOD must"),
    ];
    for (changes, remedy) in cases {
        let error = voter_with(changes).unwrap_err().to_string();
        assert!(error.starts_with(&format!("STARLINGS_{remedy}")), "{changes:?}: {error}");
        assert!(!error.contains("S3cret"), "{error}");
    }
    assert!(parse(&[("STORE", "")]).is_err());
    assert!(parse(&[("COOKIE", "x")]).is_err());
    assert!(parse(&[("STORE", URL)]).is_err());
    assert!(parse(&[("STORE", URL), ("NODE", "shop@h1"), ("LISTEN", "h1:4040")]).is_err());
    assert!(parse(&[("STORE", URL), ("NODE", "shop@h1"), ("COOKIE", "x")]).is_err());
    voter_with(&on_postgres).unwrap();
    voter_with(&[("NODE", "shop@h4")]).unwrap();
}

/// Parses the settings of a member of a cluster that has no node name, with further variables.
fn unnamed(service: &str, further: &[(&str, &str)]) -> Result<Settings, SettingsError> {
    let member = [
        ("STARLINGS_COOKIE", "x"),
        ("STARLINGS_LISTEN", ":4040"),
        ("STARLINGS_DISCOVER", "dns:shop:4040"),
    ];
    Settings::parse(service, [&member, further].concat())
}

#[test]
#[cfg(unix)]
fn a_node_without_a_folder_or_voters_is_named_after_its_host() {
    // As Docker, ECS, Fly.io and Kubernetes form them.
    let hosts =
        ["3f4e9c0a71b2", "ip-10-0-1-23.ec2.internal", "148e21ea7d9e89", "shop-7d9f8b6c5-x2x9k"];
    for (host, store) in hosts.into_iter().zip(["memory", URL].into_iter().cycle()) {
        let variables = [("HOSTNAME", &*format!(" {host}\n")), ("STARLINGS_STORE", store)];
        let settings = unnamed("shop", &variables).unwrap().to_string();
        assert!(settings.contains(&format!("NODE=shop@{host} ")), "{settings}");
    }

    let of_system = unnamed("shop", &[("STARLINGS_STORE", URL)]);
    for unusable in ["", "0.0.0.0"] {
        assert_eq!(unnamed("shop", &[("STARLINGS_STORE", URL), ("HOSTNAME", unusable)]), of_system);
    }
    assert!(of_system.unwrap().to_string().contains("NODE=shop@"));
}

#[test]
#[cfg(unix)]
fn two_processes_on_one_host_get_different_default_names() {
    let of_process = format!("shop-pid{}@h1", std::process::id());
    for (port, name) in [("4040", "shop@h1"), ("4041", "shop-4041@h1"), ("0", &of_process)] {
        let listen = format!("127.0.0.1:{port}");
        let variables = [
            ("HOSTNAME", "h1"),
            ("STARLINGS_STORE", "memory"),
            ("STARLINGS_COOKIE", "a cookie for these settings"),
            ("STARLINGS_LISTEN", &listen),
        ];
        let settings = Settings::parse("shop", variables).unwrap().to_string();
        assert!(settings.contains(&format!("NODE={name} ")), "{settings}");
    }
}

#[test]
#[cfg(unix)]
fn a_refused_name_comes_with_its_cause() {
    let (memory, long) = (("STARLINGS_STORE", "memory"), "h".repeat(255));
    type Variables<'a> = &'a [(&'a str, &'a str)];
    let cases: &[(&str, Variables<'_>, &str)] = &[
        ("shop", &[memory, ("STARLINGS_NODE", "my.app@h")], "the part before @ must"),
        ("shop", &[memory, ("STARLINGS_NODE", "shop")], "the form name@host"),
        ("shop", &[memory, ("STARLINGS_NODE", "shop@$HOSTNAME")], "the part after @ must"),
        ("shop", &[memory, ("HOSTNAME", "my\nhost")], r#"host name, but "shop@my\nhost" is not"#),
        ("shop", &[memory, ("HOSTNAME", &long)], "at most 255 bytes"),
        ("my.app", &[memory, ("HOSTNAME", "h1")], "the part before @ must"),
        ("shop", &[("STARLINGS_STORE", "/data")], "a folder or voters"),
        ("shop", &[("STARLINGS_STORE", URL), ("STARLINGS_TABLES", "/data")], "a folder or voters"),
        ("shop", &[memory, ("STARLINGS_VOTERS", "shop@h1")], "a folder or voters"),
    ];
    for (service, variables, cause) in cases {
        let error = unnamed(service, variables).unwrap_err().to_string();
        let first = error.lines().next().unwrap();
        assert!(first.starts_with("STARLINGS_NODE must") && first.contains(cause), "{error}");
    }
}

#[test]
fn all_missing_and_invalid_variables_are_refused_at_once() {
    let cases: [(&[(&str, &str)], &str); 3] = [
        (&[("STORE", URL)], "LISTEN COOKIE ADVERTISE"),
        (&[("DISCOVER", "dns:shop:4040")], "LISTEN COOKIE NODE STORE VOTERS"),
        (
            &[("STOER", "memory"), ("GRACE_PERIOD", "soon"), ("NODE", "h1")],
            "STOER GRACE_PERIOD NODE",
        ),
    ];
    for (variables, expected) in cases {
        let error = parse(variables).unwrap_err().to_string();
        let names =
            error.lines().filter_map(|line| line.strip_prefix("STARLINGS_")?.split(' ').next());
        assert_eq!(names.collect::<Vec<_>>().join(" "), expected, "{error}");
    }
}

#[test]
fn the_variables_of_a_platform_are_warned_about_and_not_obeyed() {
    let on_postgres = [
        ("STARLINGS_STORE", URL),
        ("STARLINGS_NODE", "shop@h1"),
        ("STARLINGS_LISTEN", "h1:4040"),
        ("STARLINGS_COOKIE", "x"),
    ];
    for (own, name, value, is_named) in [
        (&[][..], "DATABASE_URL", URL, true),
        (&[], "REDIS_URL", "redis://:S3cret@cache", true),
        (&[], "DATABASE_URL", "", false),
        (&on_postgres, "DATABASE_URL", URL, false),
        (&on_postgres, "DATABASE_URL", "postgres://shop:S3cret@db/other", true),
        (&on_postgres, "PGSSLMODE", "verify-full", true),
        (&on_postgres, "PGPASSWORD", "S3cret", true),
        (&on_postgres, "PGDATA", "/data", false),
    ] {
        let settings = Settings::parse("shop", [own, &[(name, value)]].concat()).unwrap();
        let warnings = settings.warnings().concat();
        assert_eq!(warnings.contains(name), is_named, "{name}: {warnings}");
        assert!(!warnings.contains("S3cret"), "{warnings}");
        assert_eq!(
            settings.to_string(),
            Settings::parse("shop", own.to_vec()).unwrap().to_string()
        );
    }
}

#[test]
fn a_node_has_tables_only_where_they_are_shared_or_it_is_alone() {
    let has_tables = |it: Result<Settings, _>| it.unwrap().to_string().contains("TABLES=");
    assert!(has_tables(parse(&[("STORE", "memory")])));
    assert!(has_tables(voter_with(&[("STORE", URL), ("TABLES", "/data")])));
    assert!(!has_tables(voter_with(&[("STORE", URL), ("VOTERS", "-")])));
    assert!(!has_tables(voter_with(&[("STORE", "memory"), ("VOTERS", "-")])));
}

#[test]
fn settings_are_shown_without_secrets() {
    for (url, shown) in [
        (URL, "postgres://db "),
        ("valkey://:S3cret@cache", "redis://cache "),
        ("rediss://:S3cret@cache:6380/2", "redis://cache "),
        ("postgres://shop:a@b/?S3cret@db/shop", "postgres://db "),
        ("postgres://shop:S3cret/shop", "postgres://shop "),
        ("postgres://db/shop&password=a@S3cret", "postgres://(hidden) "),
    ] {
        let settings = voter_with(&[("STORE", url), ("VOTERS", "-")]).unwrap();
        let text = format!("{settings} {settings:#?}");
        assert!(text.contains(shown) && !text.contains("S3cret"), "{text}");
    }
}
