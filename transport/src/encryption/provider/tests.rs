//! Tests against rustls's own provider, which nodes of the last release use.

use std::assert_matches;
use std::io::{Read as _, Write as _};
use std::net::Ipv4Addr;

use rustls::{ClientConnection, Connection, ServerConnection};

use super::*;
use crate::encryption::{client, server};

#[expect(deprecated, reason = "it has the algorithms that nodes use")]
fn provider_of_rustls() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

/// Returns the records that a connection wants to send.
fn take_records(connection: &mut Connection) -> Vec<u8> {
    let mut records = Vec::new();
    while connection.wants_write() {
        connection.write_tls(&mut records).unwrap();
    }
    records
}

fn receive(connection: &mut Connection, mut records: &[u8]) -> Result<(), Error> {
    while !records.is_empty() {
        connection.read_tls(&mut records).unwrap();
        connection.process_new_packets()?;
    }
    Ok(())
}

fn connect(of_dialler: CryptoProvider, of_listener: CryptoProvider) -> [Connection; 2] {
    let config = Arc::new(client(&Arc::new(of_dialler)).unwrap());
    let mut dialler = ClientConnection::new(config, Ipv4Addr::UNSPECIFIED.into()).unwrap().into();
    let config = Arc::new(server(&Arc::new(of_listener)).unwrap());
    let mut listener = ServerConnection::new(config).unwrap().into();

    // A listener may ask for another key share, which takes one more round trip.
    for _ in 0..3 {
        receive(&mut listener, &take_records(&mut dialler)).unwrap();
        receive(&mut dialler, &take_records(&mut listener)).unwrap();
    }
    assert!(!dialler.is_handshaking() && !listener.is_handshaking());
    [dialler, listener]
}

fn assert_arrives(from: &mut Connection, to: &mut Connection) {
    let sent = [7; 3000];
    from.writer().write_all(&sent).unwrap();
    receive(to, &take_records(from)).unwrap();

    let mut received = [0; 3000];
    to.reader().read_exact(&mut received).unwrap();
    assert_eq!(received, sent);
}

#[test]
fn both_providers_agree_on_the_channel_and_the_data_also_after_new_keys() {
    let pairs =
        [connect(provider(), provider_of_rustls()), connect(provider_of_rustls(), provider())];
    for [mut dialler, mut listener] in pairs {
        let channel =
            |end: &Connection| end.export_keying_material([0; 32], b"test", None).unwrap();
        assert_eq!(channel(&dialler), channel(&listener));

        for _ in 0..2 {
            assert_arrives(&mut dialler, &mut listener);
            assert_arrives(&mut listener, &mut dialler);
            dialler.refresh_traffic_keys().unwrap();
        }
    }
}

#[test]
fn an_altered_or_repeated_record_is_refused() {
    let [mut dialler, mut listener] = connect(provider_of_rustls(), provider());
    dialler.writer().write_all(b"pay 1").unwrap();
    let mut altered = take_records(&mut dialler);
    altered[9] ^= 1;
    assert_matches!(receive(&mut listener, &altered), Err(Error::DecryptError));

    let [mut dialler, mut listener] = connect(provider_of_rustls(), provider());
    dialler.writer().write_all(b"pay 1").unwrap();
    let record = take_records(&mut dialler);
    receive(&mut listener, &record).unwrap();
    assert_matches!(receive(&mut listener, &record), Err(Error::DecryptError));
}

#[test]
fn a_key_share_that_is_too_short_or_gives_no_secret_is_refused() {
    for share in [&[9; 31][..], &[0; 32]] {
        let completed = SupportedKxGroup::start(&Ring).unwrap().complete(share).map(drop);
        assert_matches!(completed, Err(Error::PeerMisbehaved(PeerMisbehaved::InvalidKeyShare)));
    }
}
