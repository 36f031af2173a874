//! The command line.

use std::net::IpAddr;
use std::path::PathBuf;

use auction::local::LocalCluster;
use clap::{Arg, ArgAction, Command, value_parser};

/// Holds the URL of Postgres, because every user of a machine can read a command line.
const POSTGRES_VARIABLE: &str = "AUCTION_POSTGRES";

pub struct Options {
    pub is_node: bool,
    pub is_child: bool,
    pub cluster: LocalCluster,
}

impl Options {
    pub fn parse() -> Self {
        let option = |name, value, help| Arg::new(name).long(name).value_name(value).help(help);
        let mut given = Command::new("auction")
            .about("A live auction house on three Starlings nodes")
            .args([
                option("postgres", "URL", "Use Postgres; for a password, set AUCTION_POSTGRES"),
                option("data", "FOLDER", "Where the cookie and the tables are stored")
                    .value_parser(value_parser!(PathBuf))
                    .default_value("auction-data"),
                option("host", "IP", "The address that serves the pages")
                    .value_parser(value_parser!(IpAddr))
                    .default_value("127.0.0.1"),
                option("port", "PORT", "The first of nine ports: pages, observers and nodes")
                    .value_parser(value_parser!(u16).range(1..=65527))
                    .default_value("3000"),
                Arg::new("node")
                    .long("node")
                    .action(ArgAction::SetTrue)
                    .help("Run one node, with the settings of HTTP and the STARLINGS_ variables"),
                Arg::new("child").long("child").action(ArgAction::SetTrue).hide(true),
            ])
            .get_matches();
        let cluster = LocalCluster {
            host: given.remove_one("host").expect("it has a default"),
            port: given.remove_one("port").expect("it has a default"),
            data: given.remove_one("data").expect("it has a default"),
            postgres: given.remove_one("postgres").or(std::env::var(POSTGRES_VARIABLE).ok()),
        };
        Self { is_node: given.get_flag("node"), is_child: given.get_flag("child"), cluster }
    }
}
