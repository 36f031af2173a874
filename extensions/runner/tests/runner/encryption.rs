//! `STARLINGS_ENCRYPTION` decides whether a service accepts sessions in plain text.

use starlings::inspection::{Cell, Query};
use starlings::nodes::Encryption;
use starlings::prelude::*;
use starlings_fixtures::{free_address, tcp};

use crate::common::{COOKIE, Service};

#[tokio::test]
async fn a_service_encrypts_unless_the_variable_is_off() {
    for (value, encrypts) in [("", true), ("on", true), ("off", false)] {
        let (mut service, listen) = (Service::new("serves"), free_address().to_string());
        service.start(&[
            ("STORE", "memory"),
            ("NODE", "a@localhost"),
            ("LISTEN", &listen),
            ("COOKIE", COOKIE),
            ("ENCRYPTION", value),
        ]);
        service.ready().await;

        let node = tcp::builder("b@localhost").cookie(COOKIE).hidden().encryption(Encryption::Off);
        let node = node.start().await.unwrap();
        node.connect(&"a@localhost".parse().unwrap(), Some(&listen)).await.unwrap();
        let sessions = node.report(node.name(), Query::new("sessions")).await.unwrap();
        assert_eq!(sessions.cell(0, "is_encrypted"), Some(&Cell::from(encrypts)), "{value}");
        node.shutdown().await;
    }
}
