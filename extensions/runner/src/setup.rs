//! Starts a node with its settings: reads the files that they name, and checks its folder.

use std::{fs, path::Path};

use starlings_core::nodes::{NodeBuilder, StartNodeError};
use starlings_core::prelude::*;

use crate::database::{self, Migration};
use crate::{Fallible, Runner, Settings, settings::default_folder};

/// The name of the tables file within its folder. It is the same for all nodes, so that a node finds and refuses the
/// file of another, instead of starting empty beside it.
const FILE: &str = "starlings.tables";

const UNCOPIED: &str = "has tables that the database may lack: run without the database, copy them with `copy_all_to`, \
    and then move the folder away; to use both, set STARLINGS_TABLES to that folder";

const OWN_FOLDER: &str = "each node needs a writable folder of its own, and must keep its name";

pub(crate) async fn start_node(
    runner: &mut Runner,
    settings: &Settings,
) -> Fallible<(Node, Migration)> {
    let builder = runner.apply(NodeBuilder::new(settings.value("NODE").unwrap_or_default()));
    let builder = with_network(builder.drain_within(settings.grace / 2), settings)?;
    let voters = TablesConfig::voters(settings.list("VOTERS"));
    let voters = voters.bootstrap(settings.value("BOOTSTRAP") != Some("false"));
    let earlier = default_folder(&runner.name);
    let builder = match settings.value("TABLES") {
        None if settings.database().is_some() && Path::new(&earlier).join(FILE).exists() => {
            return Err(format!("{earlier} {UNCOPIED}").into());
        }
        None => builder,
        Some("memory") => builder.tables(voters),
        Some(folder) => {
            let failure = |why| format!("cannot create {folder}: {why}; {OWN_FOLDER}");
            fs::create_dir_all(folder).map_err(failure)?;
            builder.tables(voters.stored_in(Path::new(folder).join(FILE)))
        }
    };
    let (builder, migration) = database::apply(builder, settings, &runner.name).await?;
    match builder.start().await {
        Err(StartNodeError::Tables(why)) => Err(format!("{why}; {OWN_FOLDER}").into()),
        started => Ok((started?, migration)),
    }
}

fn with_network(mut builder: NodeBuilder, settings: &Settings) -> Fallible<NodeBuilder> {
    if !settings.has_cookie() {
        return Ok(builder);
    }
    // On loopback, the shell can attach to the node.
    let address = settings.value("LISTEN").unwrap_or("127.0.0.1:0");
    let read = |path| fs::read(path).map_err(|why| format!("cannot read the cookie {path}: {why}"));
    let files = settings.list("COOKIE_FILE").map(read).collect::<Result<Vec<_>, _>>()?;
    // As in the shell, a file takes precedence.
    let cookie = settings.value("COOKIE").filter(|_| files.is_empty());
    builder = builder
        .listen(address)
        .cookies(files.iter().map(Vec::as_slice).chain(cookie.map(str::as_bytes)));
    builder = settings.value("ADVERTISE").into_iter().fold(builder, NodeBuilder::advertise);
    builder = settings.list("DISCOVER").fold(builder, NodeBuilder::discover);
    // The builder would read the variable itself, and refuse a pair of empty quotes.
    if settings.value("DISCOVER").is_none() && std::env::var_os("STARLINGS_DISCOVER").is_some() {
        builder = builder.discover_by(starlings_core::discovery::Hosts::list(""));
    }
    if let Some(address) = settings.value("NAMES") {
        builder = builder.port_mapper(address.parse().ok());
    }
    match ["TLS_CERT", "TLS_KEY", "TLS_CA"].map(|name| settings.value(name)) {
        [None, None, None] => Ok(builder),
        #[cfg(feature = "tls")]
        [Some(certificate), Some(key), Some(authorities)] => {
            use starlings_core::pipe::{Binding, Credentials, TlsPipe};
            // Discovery returns IP addresses, which certificates rarely contain.
            let credentials = Credentials::load(certificate, key, authorities)?.bind(Binding::Host);
            Ok(builder.pipe(TlsPipe::new(credentials)))
        }
        _ => Err("TLS needs the feature `tls` of starlings-runner".into()),
    }
}
