//! Warns about the variables of hosting platforms and of libpq, which an operator may expect to choose the store.
//!
//! They are not obeyed, because they may be meant for the program's own database. No warning quotes a value.

use super::variables::clean;
use super::{Settings, Variable};

/// The variables in which platforms pass the URL of a database, besides `DATABASE_URL`.
const OTHER_URLS: [&str; 5] =
    ["POSTGRES_URL", "POSTGRESQL_URL", "REDIS_URL", "REDIS_TLS_URL", "VALKEY_URL"];

/// How the names of libpq's variables for a connection begin.
const OF_LIBPQ: &str = "PGHOST PGPORT PGDATABASE PGUSER PGPASS PGSERVICE PGOPTIONS PGAPPNAME PGSSL PGGSS PGREQUIRE \
    PGCHANNELBINDING PGCONNECT_TIMEOUT PGTARGETSESSIONATTRS PGLOADBALANCEHOSTS";

impl Settings {
    pub(super) fn check_platform(&mut self, variables: &[Variable]) {
        let store = self.value("STORE").unwrap_or_default().to_owned();
        let remedy = if self.is_default_folder {
            format!(
                "the data is in the folder {store}; to use a database, set STARLINGS_STORE to its URL"
            )
        } else {
            "the store and all its parameters, such as `sslmode`, must be in STARLINGS_STORE"
                .to_owned()
        };

        for Variable { name, value } in variables {
            let is_relevant = if OF_LIBPQ.split(' ').any(|start| name.starts_with(start)) {
                self.is_default_folder || self.database() == Some("postgres")
            } else {
                name == "DATABASE_URL" || (self.is_default_folder && OTHER_URLS.contains(&&**name))
            };
            if is_relevant && !["", &store].contains(&&*clean("STORE", &value.to_string_lossy())) {
                self.warnings.push(format!("Starlings ignores {}: {remedy}", name.escape_debug()));
            }
        }

        let is_in_pod = variables.iter().any(|variable| variable.name == "KUBERNETES_SERVICE_HOST");
        if self.is_default_folder && is_in_pod {
            self.warnings.push(format!(
                "the folder {store} is lost with its container: set STARLINGS_STORE to a volume or a database"
            ));
        }
    }
}
