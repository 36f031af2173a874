//! The check before the start. It lists every finding, so that one correction of a deployment is enough.
//!
//! It reads files, but changes nothing and connects to nothing.

use starlings::internal::runner::CAN_USE_STORE;
use tracing::subscriber::{NoSubscriber, with_default};

use crate::storeless::{self, Storeless};
use crate::{Access, Runner, Settings, process::Process, settings::Variable};

const ABORTS: &str = "with `panic = \"abort\"`, one actor's panic would end the process: remove that setting from the Cargo profile";

/// Logs all findings, and returns the settings of this process, unless a finding has failed the process.
pub(crate) fn settings(runner: &Runner, process: &Process) -> Option<Settings> {
    let mut settings = read(runner);

    // The start repeats these steps, and would log their warnings a second time.
    with_default(NoSubscriber::new(), || {
        check_network(&mut settings);
        check_observer(&mut settings);
        #[cfg(feature = "store")]
        crate::store::check(&mut settings);
    });
    if cfg!(panic = "abort") {
        settings.refusals.push(ABORTS.to_owned());
    }

    settings.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    settings.refusals.iter().for_each(|refusal| process.fail(refusal));
    settings.accepted().ok()
}

fn read(runner: &Runner) -> Settings {
    let variables = Variable::all(std::env::vars_os());
    if !runner.has_store {
        return Settings::storeless_with_findings(&runner.name, &variables, Storeless::Declared);
    }
    if !CAN_USE_STORE {
        return Settings::storeless_with_findings(&runner.name, &variables, Storeless::Built);
    }

    let mut settings = Settings::with_findings(&runner.name, &variables);
    if !cfg!(feature = "store") {
        settings.refusals.push(storeless::UNDECIDED.to_owned());
    }
    settings
}

fn check_network(settings: &mut Settings) {
    if let Err(error) = Access::of_process(settings).cookies() {
        settings.refusals.push(error.to_string());
    }

    let strategies = settings.list("DISCOVER").map(starlings_discovery::internal::builder::parse);
    for error in strategies.filter_map(Result::err).collect::<Vec<_>>() {
        settings.refuse(format_args!("DISCOVER cannot be used: {error}"));
    }

    #[cfg(feature = "tls")]
    crate::certificate::check(settings);
    if !cfg!(feature = "tls") && settings.has("TLS_CERT_FILE") {
        settings.refuse("TLS_CERT_FILE needs the feature `tls` of starlings-runner");
    }
}

fn check_observer(settings: &mut Settings) {
    let Some(address) = settings.value("OBSERVER") else { return };
    if address.rsplit_once(':').is_none_or(|(_, port)| port.parse::<u16>().is_err()) {
        settings.refuse("OBSERVER must be a host and a port, such as 127.0.0.1:9911, :9911 for all IPv4 addresses, or [::]:9911 for IPv6 too");
    }

    let is_valid = |token: &str| {
        (16..=1024).contains(&token.len()) && token.bytes().all(|byte| byte.is_ascii_graphic())
    };
    if !settings.value("OBSERVER_TOKEN").is_none_or(is_valid) {
        settings.refuse("OBSERVER_TOKEN must have 16 to 1024 ASCII characters, without spaces");
    }
}
