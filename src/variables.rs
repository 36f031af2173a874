//! The names of the environment variables, and the search for misspelt ones. The builder and the runner share both.
//!
//! A variable that is close to a known one is refused, whereas any other is ignored, so that an older build still starts with the
//! variables of a later one.

/// The beginning of each variable's name.
pub const PREFIX: &str = "STARLINGS_";

/// The variables, without their prefix. The builder reads `DISCOVER`, `NAMES` and `LABELS`, and the runner reads all.
pub const KNOWN: &str = "NODE STORE TABLES VOTERS COOKIE COOKIE_FILE LISTEN ADVERTISE DISCOVER NAMES RECOVERY ENCRYPTION LABELS \
    TLS_CERT_FILE TLS_KEY_FILE TLS_CA_FILE COPY_TO CREATE CREATE_UNTIL OBSERVER OBSERVER_TOKEN GRACE_PERIOD";

/// The variables of `starlings-testing`, which a service inherits from a test that starts it.
const OF_TESTS: [&str; 3] = ["SEED", "SEEDS", "SCHEMAS"];

/// The most edits by which a name can differ from a known one and be refused as a misspelling. Swapping two letters takes 2.
const EDITS_MAX: usize = 2;

/// A variable that is not a setting, but begins or looks like one.
#[derive(Debug)]
pub struct UnknownVariable {
    name: String,
    nearest: String,
    /// Whether the name is so close to that of a setting that it must be a misspelling.
    pub is_near_miss: bool,
}

impl UnknownVariable {
    /// Finds the unknown variables among all those of a process, whose names must be in upper case.
    #[must_use]
    pub fn among(names: &[&str]) -> Vec<Self> {
        // For a Service `x`, Kubernetes sets `X_SERVICE_HOST`, and others that begin with `X_SERVICE_` or `X_PORT`.
        let services = names.iter().filter_map(|name| name.strip_suffix("SERVICE_HOST"));
        let added = Vec::from_iter(
            services.flat_map(|name| [format!("{name}SERVICE_"), format!("{name}PORT")]),
        );

        let is_expected = |name: &str| {
            let short = name.strip_prefix(PREFIX).unwrap_or_default();
            KNOWN.split(' ').chain(OF_TESTS).any(|known| known == short)
                || added.iter().any(|start| name.starts_with(start))
        };
        // No other name is within a few edits of a setting.
        let is_related = |name: &str| {
            name.starts_with(PREFIX)
                || is_close(name.get(..PREFIX.len()).unwrap_or(name), PREFIX, 2 * EDITS_MAX)
        };

        let unknown = names.iter().filter(|name| is_related(name) && !is_expected(name));
        unknown
            .map(|name| Self::new(name))
            .filter(|it| it.is_near_miss || it.name.starts_with(PREFIX))
            .collect()
    }

    fn new(name: &str) -> Self {
        let ranked = KNOWN.split(' ').map(|short| {
            let known = format!("{PREFIX}{short}");
            let is_part =
                name.starts_with(&known) || (name.starts_with(PREFIX) && known.starts_with(name));
            let is_near_miss = match short {
                // Someone who writes `NAME` means `NODE`, and `NAMESPACE` is no misspelling.
                "NAMES" => !is_part && is_close(name, &known, 1),
                _ => is_part || is_close(name, &known, EDITS_MAX),
            };
            (!is_near_miss, strsim::osa_distance(name, &known), known)
        });
        let (is_far, _, nearest) = ranked.min().unwrap_or_default();
        Self { name: name.to_owned(), nearest, is_near_miss: !is_far }
    }
}

impl std::fmt::Display for UnknownVariable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{} is not a setting; the nearest one is {}",
            self.name.escape_debug(),
            self.nearest
        )
    }
}

fn is_close(name: &str, known: &str, edits_max: usize) -> bool {
    strsim::levenshtein(name, known) <= edits_max
}

/// Fails if the environment has a near miss of one of these variables, or has one in another letter case.
pub(crate) fn refuse_near_misses(variables: &[&str]) -> Result<(), String> {
    let typed =
        Vec::from_iter(std::env::vars_os().map(|(name, _)| name.to_string_lossy().into_owned()));
    let upper = Vec::from_iter(typed.iter().map(|name| name.trim().to_ascii_uppercase()));

    // Windows ignores the case, and then finds the variable.
    for (typed, name) in typed.iter().zip(&upper) {
        if variables.contains(&name.as_str()) && std::env::var_os(name).is_none() {
            return Err(format!("{typed:?} is not a setting: write {name}"));
        }
    }

    let unknown = UnknownVariable::among(&Vec::from_iter(upper.iter().map(String::as_str)));
    match unknown.iter().find(|it| it.is_near_miss && variables.contains(&it.nearest.as_str())) {
        Some(near_miss) => Err(near_miss.to_string()),
        None => Ok(()),
    }
}
