//! Matches named arguments with the parameters of another build. Messages, jobs, durable actors and the schema lock share this rule.

/// Which parameter gets each stored argument.
///
/// An argument goes to the parameter that has its name, or else to the parameter at its position if that one is new.
/// Leading underscores are not part of a name.
#[derive(Debug)]
pub struct ArgumentMatch {
    /// For each stored argument, the index of its parameter, if it has one.
    pub targets: Vec<Option<usize>>,
    /// Whether both an argument and a parameter are left over, so that one may be meant for the other.
    pub is_ambiguous: bool,
}

/// Proposes a parameter for the argument with this position and name.
type Rule<'a> = &'a dyn Fn(usize, &str) -> Option<usize>;

impl ArgumentMatch {
    /// Why arguments are refused if their match is ambiguous.
    pub const AMBIGUOUS: &str = "a parameter must not be renamed and moved at once";

    /// Matches the names of stored arguments with the names of parameters.
    #[must_use]
    pub fn new(stored: &[&str], parameters: &[&str]) -> Self {
        let mut targets = vec![None; stored.len()];
        let rules: [Rule<'_>; 3] = [
            &|_, name| parameters.iter().position(|parameter| *parameter == name),
            &|_, name| parameters.iter().position(|parameter| bare(parameter) == bare(name)),
            &|index, _| (index < parameters.len()).then_some(index),
        ];
        for rule in rules {
            for (index, name) in stored.iter().enumerate() {
                let found = rule(index, name);
                if !targets.contains(&found)
                    && let Some(target @ None) = targets.get_mut(index)
                {
                    *target = found;
                }
            }
        }

        let matched_len = targets.iter().flatten().count();
        Self { targets, is_ambiguous: matched_len < stored.len().min(parameters.len()) }
    }
}

fn bare(name: &str) -> &str {
    name.trim_start_matches('_')
}
