//! The names and process groups that a spawn gives its actor, and their form on the wire.

use crate::codec;
use crate::node::registry::{GroupName, OnConflict};

/// What an actor can be found by. It has its names before its `init` runs, and joins its groups afterwards.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct SpawnNames {
    /// A name on the actor's own node.
    pub(crate) local: Option<String>,
    pub(crate) cluster: Option<ClusterName>,
    pub(crate) groups: Vec<GroupName>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ClusterName {
    /// A name of the registry, which each side of a partition may give away.
    Registered(String, OnConflict),
    /// A name of the registry that no other node claims now, so that its actor need not wait for them.
    Uncontested(String, OnConflict),
    /// A name that a quorum agrees on before `init`. It is never sent to another node.
    Strong(String),
}

/// The two fields that a spawn request and a sent child spec have for [`SpawnNames`]: one name and one group.
pub(crate) type SentNames = (Option<String>, Option<GroupName>);

/// The prefixes of cluster names. They are part of the wire format, and must not change.
const PREFIXES: [(&str, OnConflict); 2] =
    [("\u{1}cluster:", OnConflict::Exit), ("\u{1}cluster-notify:", OnConflict::Notify)];

/// The prefix of a name field that holds several names and groups: an encoded [`Several`], with one character for each
/// byte.
const SEVERAL: &str = "\u{1}several:";

type Several = (Vec<String>, Vec<GroupName>);

impl ClusterName {
    fn encode(name: &str, on_conflict: OnConflict) -> Option<String> {
        let (prefix, _) = PREFIXES.iter().find(|(_, policy)| *policy == on_conflict)?;
        Some(format!("{prefix}{name}"))
    }

    /// Returns `None` if the name has none of the [`PREFIXES`], which makes it a local name.
    fn decode(sent: &str) -> Option<Self> {
        for (prefix, on_conflict) in PREFIXES {
            if let Some(name) = sent.strip_prefix(prefix) {
                return Some(Self::Registered(name.to_owned(), on_conflict));
            }
        }
        None
    }

    pub(crate) fn as_str(&self) -> &str {
        let (Self::Registered(name, _) | Self::Uncontested(name, _) | Self::Strong(name)) = self;
        name
    }
}

impl SpawnNames {
    /// Adds a group, unless it is there already.
    pub(crate) fn join(&mut self, group: GroupName) {
        if !self.groups.contains(&group) {
            self.groups.push(group);
        }
    }

    /// Lets the actor take its name of the registry without waiting for the peers.
    pub(crate) fn declare_uncontested(&mut self) {
        if let Some(ClusterName::Registered(name, on_conflict)) = &mut self.cluster {
            self.cluster = Some(ClusterName::Uncontested(std::mem::take(name), *on_conflict));
        }
    }

    /// Returns the wire form, or `None` if there is a strong name.
    pub(crate) fn encode(&self) -> Option<SentNames> {
        let mut names = Vec::from_iter(self.local.clone());
        match &self.cluster {
            Some(ClusterName::Registered(name, on_conflict)) => {
                names.push(ClusterName::encode(name, *on_conflict)?);
            }
            // An uncontested name is listed twice, which a node of 0.2.0 reads as one ordinary name.
            Some(ClusterName::Uncontested(name, on_conflict)) => {
                names.extend(vec![ClusterName::encode(name, *on_conflict)?; 2]);
            }
            Some(ClusterName::Strong(_)) => return None,
            None => {}
        }

        if names.len() <= 1 && self.groups.len() <= 1 {
            return Some((names.pop(), self.groups.first().cloned()));
        }

        let mut bytes = SEVERAL.as_bytes().to_vec();
        codec::append(&(names, &self.groups), &mut bytes).ok()?;
        Some((Some(bytes.into_iter().map(char::from).collect()), None))
    }

    pub(crate) fn decode((name, group): SentNames) -> Self {
        let (names, groups) = match name.as_deref().and_then(decode_several) {
            Some(several) => several,
            None => (Vec::from_iter(name), Vec::from_iter(group)),
        };

        let mut this = Self { groups, ..Self::default() };
        for name in names {
            match ClusterName::decode(&name) {
                Some(_) if this.cluster.is_some() => this.declare_uncontested(),
                Some(name) => this.cluster = Some(name),
                None => this.local = Some(name),
            }
        }
        this
    }
}

fn decode_several(name: &str) -> Option<Several> {
    let bytes = name.strip_prefix(SEVERAL)?.chars().map(|character| u8::try_from(character).ok());
    codec::decode(&bytes.collect::<Option<Vec<u8>>>()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decode_undoes_encode_and_plain_names_keep_their_form() {
        let group = |name: &str| (None, name.to_owned());
        let cluster = Some(ClusterName::Registered("c".to_owned(), OnConflict::Exit));
        let mut names = SpawnNames { local: None, cluster, groups: vec![group("g")] };
        assert_eq!(names.encode(), Some((Some("\u{1}cluster:c".to_owned()), Some(group("g")))));
        names.local = Some("l".to_owned());
        let several = "\u{1}several:\u{2}\u{1}l\n\u{1}cluster:c\u{1}\0\u{1}g";
        assert_eq!(names.encode(), Some((Some(several.to_owned()), None)));
        names.join((Some("größe".to_owned()), "x".repeat(200)));
        assert_eq!(names.encode().map(SpawnNames::decode), Some(names));

        let cluster = Some(ClusterName::Uncontested("c".to_owned(), OnConflict::Exit));
        let unique = SpawnNames { cluster, ..SpawnNames::default() };
        assert_eq!(unique.encode().map(SpawnNames::decode), Some(unique));
    }
}
