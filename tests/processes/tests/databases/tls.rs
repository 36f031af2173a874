//! Encrypted connections to both servers.

use std::process::Command;

use rcgen::{CertificateParams, DnType, KeyPair};
use starlings::prelude::*;
use starlings_fixtures::{DEADLINE, Fallible};
use starlings_postgres::Postgres;
use starlings_redis::Redis;

use crate::common::{node_with, serve_tallies, stored, tally};
use crate::servers::{PostgresServer, Process, free_address, url};

/// Tells a copy of this program which server to use.
const REDIS_URL: &str = "STARLINGS_TEST_REDIS_URL";

fn as_saved_on_windows(text: &str) -> String {
    format!("\u{feff}{}", text.replace('\n', "\r\n"))
}

#[tokio::test(flavor = "multi_thread")]
async fn redis_is_used_over_tls_1_2_with_a_private_authority_and_a_client_certificate() -> Fallible
{
    let folder = tempfile::tempdir()?;
    let write = |name: &str, text: &str| {
        let path = folder.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let (authority_key, key) = (KeyPair::generate()?, KeyPair::generate()?);
    let mut authority = CertificateParams::default();
    authority.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    authority.distinguished_name.push(DnType::CommonName, "authority");
    let root = authority.self_signed(&authority_key)?.pem();
    let issuer = rcgen::Issuer::new(authority, authority_key);
    let own = CertificateParams::new(["127.0.0.1".to_owned()])?.signed_by(&key, &issuer)?;
    let (own, key) = (write("own.pem", &own.pem()), write("own.key", &key.serialize_pem()));
    let address = free_address();
    let options = format!(
        "--tls-protocols TLSv1.2 --tls-port {} --tls-cert-file {own} --tls-key-file {key} --tls-ca-cert-file {}",
        address.port(),
        write("ca.pem", &root)
    );
    let Some(_server) = Process::redis(&options).await else { return Ok(()) };
    let root = write("marked.pem", &as_saved_on_windows(&root));
    let url = format!("rediss://{address}?sslrootcert={root}&sslcert={own}&sslkey={key}");
    let node = node_with("a@test", Redis::new(&url)?).await;
    Ok(tokio::time::timeout(DEADLINE, node.tables().ready()).await??)
}

#[tokio::test(flavor = "multi_thread")]
async fn tls_checks_as_much_of_the_certificate_as_the_url_asks_for() -> Fallible {
    let Some(server) = PostgresServer::start_empty().await else { return Ok(()) };
    let own = rcgen::generate_simple_self_signed(["localhost".to_owned()])?;
    let other = rcgen::generate_simple_self_signed(["localhost".to_owned()])?;
    let (right, wrong) =
        (server.write("own.pem", &own.cert.pem()), server.write("other.pem", &other.cert.pem()));
    let marked = server.write("with+mark.pem", &as_saved_on_windows(&own.cert.pem()));
    let key = server.write("own.key", &own.signing_key.serialize_pem());
    let (right, wrong) = (right.display(), wrong.display());
    let rules = server.write("rules", "hostssl all all 127.0.0.1/32 md5");
    server.configure(&format!(
        "ssl = on\nssl_cert_file = '{right}'\nssl_key_file = '{}'\nhba_file = '{}'",
        key.display(),
        rules.display()
    ));
    server.kill().await;
    server.boot().await;
    for (host, options, refusal) in [
        ("127.0.0.1", String::new(), None),
        ("127.0.0.1", "sslmode=require".to_owned(), None),
        ("127.0.0.1", format!("sslmode=verify-ca&sslrootcert={right}"), None),
        ("127.0.0.1", format!("ssl=true&sslrootcert={}", marked.display()), None),
        ("localhost", format!("sslmode=verify-full&sslrootcert={right}&hostaddr=127.0.0.1"), None),
        ("127.0.0.1", "sslmode=disable".to_owned(), Some("no encryption")),
        (
            "127.0.0.1",
            format!("sslmode=verify-full&sslrootcert={right}"),
            Some("not valid for name"),
        ),
        (
            "127.0.0.1",
            format!("sslmode=require&sslrootcert={wrong}"),
            Some("invalid peer certificate"),
        ),
    ] {
        let url = format!("{}?{options}", url(server.address).replace("127.0.0.1", host));
        let error = Postgres::new(&url)?.migrate().await.err().map(|error| format!("{error:?}"));
        let is_expected = |(error, cause): (&String, &str)| {
            error.starts_with("Misconfigured") && error.contains(cause)
        };
        assert!(
            error
                .as_ref()
                .zip(refusal)
                .map_or_else(|| error.is_none() && refusal.is_none(), is_expected),
            "{options}: {error:?}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn postgres_authenticates_a_node_by_its_client_certificate() -> Fallible {
    let Some(server) = PostgresServer::start_empty().await else { return Ok(()) };
    let own = rcgen::generate_simple_self_signed(["localhost".to_owned()])?;
    let client_key = KeyPair::generate()?;
    let mut client = CertificateParams::default();
    client.distinguished_name.push(DnType::CommonName, "postgres");
    let write = |name: &str, text: &str| server.write(name, text).display().to_string();
    let certificate = write("client.pem", &client.self_signed(&client_key)?.pem());
    let key = write("client.key", &client_key.serialize_pem());
    server.configure(&format!(
        "ssl = on\nssl_cert_file = '{}'\nssl_key_file = '{}'\nssl_ca_file = '{certificate}'\nhba_file = '{}'",
        write("own.pem", &own.cert.pem()),
        write("own.key", &own.signing_key.serialize_pem()),
        write("rules", "hostssl all all 127.0.0.1/32 cert"),
    ));
    server.kill().await;
    server.boot().await;

    let url = format!("postgres://postgres@{}/postgres?sslmode=require", server.address);
    let error = format!("{:?}", Postgres::new(&url)?.migrate().await.unwrap_err());
    assert!(error.starts_with("Misconfigured") && error.contains("client certificate"), "{error}");
    Ok(Postgres::new(&format!("{url}&sslcert={certificate}&sslkey={key}"))?.migrate().await?)
}

/// Only the environment can replace the system's roots, so the test runs itself again in another process.
#[tokio::test(flavor = "multi_thread")]
async fn redis_is_used_over_tls_only_if_its_certificate_is_trusted() -> Fallible {
    if let Ok(url) = std::env::var(REDIS_URL) {
        let node = node_with("a@test", Redis::new(&url)?).await;
        serve_tallies(&node).await;
        tally(&node, "k").add(3).await??;
        assert_eq!(stored(&node, "k").await, Some(3));
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
    let certificate = folder.path().join("own.pem");
    let key = folder.path().join("own.key");
    std::fs::write(&certificate, own.cert.pem())?;
    std::fs::write(&key, own.signing_key.serialize_pem())?;
    let address = free_address();
    let options = format!(
        "--appendonly yes --appendfsync always --tls-auth-clients no --tls-port {} --tls-cert-file {} --tls-key-file {}",
        address.port(),
        certificate.display(),
        key.display()
    );
    let Some(_server) = Process::redis(&options).await else { return Ok(()) };
    let url = format!("rediss://{address}");

    let untrusting = node_with("b@test", Redis::new(&url)?).await;
    let error = untrusting.lock(["key"]).await.unwrap_err().to_string();
    assert!(error.contains("certificate"), "{error}");

    let output = Command::new(std::env::current_exe()?)
        .args(["--exact", "tls::redis_is_used_over_tls_only_if_its_certificate_is_trusted"])
        .env(REDIS_URL, url)
        .env("SSL_CERT_FILE", certificate)
        .output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains("1 passed"), "{text}{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
