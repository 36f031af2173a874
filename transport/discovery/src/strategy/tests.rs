use std::collections::BTreeMap;

use starlings_runtime::Incarnation;
use starlings_transport::Cookie;

use super::*;

pub(super) fn here() -> LocalNode {
    let node = NodeInstance { node: "a@h".parse().unwrap(), incarnation: Incarnation(1) };
    LocalNode::new(node, None, Seal::new(&Cookie::new(*b"secret"), PURPOSE), None)
}

/// Goal: a hosts file gives the same result, whatever its encoding and line endings.
#[tokio::test]
async fn a_file_of_hosts_is_read() {
    let text = "# the shop\r\nno-at=h:1\r\n\r\n  A.internal:4040 , 10.0.0.2:4040 # old\r\nb@shop=b.internal:1\r\n";
    let utf16 = text.encode_utf16().flat_map(u16::to_le_bytes);
    let saved = [
        text.as_bytes().to_vec(),
        [b"\xef\xbb\xbf", text.as_bytes()].concat(),
        [0xff, 0xfe].into_iter().chain(utf16).collect(),
        text.replace("\r\n", "\n").into_bytes(),
        text.replace("\r\n", "\r").into_bytes(),
        text.replace("\r\n", "\u{2028}").into_bytes(),
        text.replace("\r\n", ",\t\r\n").replace('=', " = ").into_bytes(),
    ];
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("hosts");
    let strategy = parse(&format!("hosts:{}", path.display())).unwrap();
    assert!(strategy.look(&here()).await.unwrap_err().0.contains("No such file"));
    for bytes in saved {
        std::fs::write(&path, bytes).unwrap();
        let found = strategy.look(&here()).await.unwrap();
        let found: BTreeMap<_, _> =
            found.into_iter().map(|place| (place.address, place.node)).collect();
        let expected = [
            ("10.0.0.2:4040".to_owned(), None),
            ("A.internal:4040".to_owned(), None),
            ("b.internal:1".to_owned(), Some("b@shop".parse().unwrap())),
            ("no-at=h:1".to_owned(), None),
        ];
        assert_eq!(found, expected.into());
    }
}

#[test]
fn what_is_wrong_is_named() {
    let why = |url: &str| parse(url).unwrap_err().to_string();
    assert!(why("epmd:x").contains("hosts:, dns:, multicast:, machine:, kubernetes: or rancher:"));
    assert!(why("shop").contains("hosts:, dns:, multicast:, machine:, kubernetes: or rancher:"));
    assert!(why("dns:shop.internal").contains("port"));
    assert!(why("dns:shop:99999").contains("65535"));
    assert!(why("dns::1").contains("name"));
    assert!(why("hosts:").contains("must be followed by"));
    assert!(why("hosts:no-at=h:1").contains("no-at"));
    assert!(why("multicast:10.0.0.1:1").contains("group"));
    for url in
        ["dns://shop.internal:4040", "DNS:[::1]:4040", "machine:", "multicast:", "hosts://a:1,b:2"]
    {
        assert!(parse(url).is_ok(), "{url}");
    }
}

#[tokio::test]
#[ignore = "real time"]
async fn a_name_leads_to_its_addresses() {
    let found = Dns::new("localhost", 4040).look(&here()).await.unwrap();
    assert!(found.iter().any(|place| place.address == "127.0.0.1:4040"), "{found:?}");
    assert!(Dns::new("nobody.invalid", 4040).look(&here()).await.is_err());
}

#[cfg(feature = "dns")]
#[test]
fn queries_are_read() {
    for url in [
        "dns:_shop._tcp.internal",
        "dns:shop.internal:4040?server=127.0.0.1:8600",
        "dns:_shop._tcp.service.consul?server=[::1]:8600",
    ] {
        assert_eq!(parse(url).unwrap().url(), url);
    }
    assert!(parse("dns:_shop?server=h").unwrap_err().to_string().contains("IP address"));
    assert!(parse("dns:_shop?ttl=1").unwrap_err().to_string().contains("options are: server"));
}

#[cfg(feature = "kubernetes")]
#[tokio::test]
async fn containers_of_rancher_are_found() {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let at = listener.local_addr().unwrap();
    let strategy = parse(&format!("rancher:4040?server={at}")).unwrap();
    let answers = [
        r#"{"containers": [{"primary_ip": "10.42.0.1", "ips": ["10.42.0.1"]}, {"ips": ["10.42.0.2"]}, {"ips": [null]}]}"#,
        r#"{"code": 404, "message": "Not found"}"#,
    ];
    tokio::spawn(async move {
        for answer in answers {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = [0; 512];
            let len = stream.read(&mut request).await.unwrap();
            assert!(request[..len].starts_with(b"GET /latest/self/service HTTP/1.1\r\n"));
            let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", answer.len());
            stream.write_all((head + answer).as_bytes()).await.unwrap();
        }
    });
    let found = strategy.look(&here()).await.unwrap();
    let found: Vec<_> = found.into_iter().map(|place| place.address).collect();
    assert_eq!(found, ["10.42.0.1:4040", "10.42.0.2:4040"]);
    let why = strategy.look(&here()).await.unwrap_err().to_string();
    assert!(why.contains("cannot parse"), "{why}");
}
