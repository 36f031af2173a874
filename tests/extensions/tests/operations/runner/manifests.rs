//! The files for deployment in `examples` have settings that the runner accepts, and the platform's grace period.

use starlings_runner::Settings;

/// Returns a manifest's variables, with values for those that Kubernetes fills in.
fn variables_of(manifest: &str) -> impl Iterator<Item = (&str, String)> {
    manifest.lines().filter_map(|line| {
        let (name, rest) = line.trim().strip_prefix("- {name: ")?.split_once(", ")?;
        let value = match rest.strip_prefix("value: ") {
            Some(value) => value.strip_suffix('}')?,
            None if name == "STARLINGS_STORE" => "postgres://shop:secret@db/shop",
            None if name == "STARLINGS_COOKIE" => "a secret of the cluster",
            None => "",
        };
        Some((name, value.replace("$(POD)", "shop-0").replace("$(POD_IP)", "10.0.0.1")))
    })
}

fn of_manifest(manifest: &str) -> String {
    checked(manifest, "shop", &Settings::parse("shop", variables_of(manifest)).unwrap())
}

/// Checks what all manifests have in common, and returns the settings as text.
fn checked(manifest: &str, service: &str, settings: &Settings) -> String {
    assert_eq!(settings.warnings(), [""; 0]);
    assert!(manifest.contains("terminationGracePeriodSeconds: 30\n"));
    assert!(manifest.contains("kind: PodDisruptionBudget"));
    // A pod that looked for its peers in its store would find none in a wrong one, and become ready.
    assert!(settings.to_string().contains(&format!("DISCOVER=dns:{service}:4040 ")));
    assert!(manifest.contains("publishNotReadyAddresses: true"));
    assert!(settings.to_string().ends_with("GRACE_PERIOD=30s"));
    settings.to_string()
}

#[test]
fn the_stateful_set_has_voters_with_volumes() {
    let manifest = include_str!("../../../../../examples/kubernetes/shop.yaml");
    let settings = of_manifest(manifest);
    assert!(settings.contains("NODE=shop@shop-0.shop "), "{settings}");
    assert!(settings.contains("TABLES=/var/lib/shop VOTERS=shop@shop-0.shop,"), "{settings}");
    assert!(manifest.contains("{name: data, mountPath: /var/lib/shop}"));
    assert!(manifest.contains("readOnlyRootFilesystem: true"));
}

#[test]
fn the_deployment_has_a_database_and_no_tables() {
    let settings = of_manifest(include_str!("../../../../../examples/kubernetes/postgres.yaml"));
    assert!(settings.contains("STORE=postgres://db") && !settings.contains("TABLES"), "{settings}");
}

#[test]
fn the_lobby_has_no_store_and_no_volumes() {
    let manifest = include_str!("../../../../../examples/kubernetes/lobby.yaml");
    let settings = Settings::parse_without_store("lobby", variables_of(manifest)).unwrap();
    checked(manifest, "lobby", &settings);
    assert!(!manifest.contains("volumeMounts"));
    assert!(manifest.contains("resources: {requests: {cpu: "));
}

#[test]
fn the_systemd_unit_is_a_voter() {
    let unit = include_str!("../../../../../examples/systemd/shop.service").replace("%l", "h1");
    let variables = unit.lines().filter_map(|it| it.strip_prefix("Environment=")?.split_once('='));
    let settings = Settings::parse("shop", variables).unwrap();
    assert_eq!(settings.warnings(), [""; 0]);
    assert!(settings.to_string().ends_with("VOTERS=shop@h1,shop@h2,shop@h3 GRACE_PERIOD=30s"));
    assert!(unit.contains("TimeoutStopSec=30\n"));
}
