//! Pods and endpoint slices as the API server returns them, and the addresses that they contain.

use serde::Deserialize;
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};

use crate::proto::places::DiscoveredNode;
use crate::strategy::DiscoveryError;

/// The name of the port on which nodes listen, if a service has several.
const PORT_NAME: &str = "starlings";

/// A page of a list.
#[derive(Debug, Deserialize)]
pub(super) struct List {
    metadata: ListMetadata,
    /// The server may send `null` for an empty list.
    items: Option<Vec<Object>>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ListMetadata {
    resource_version: String,
    #[serde(default)]
    r#continue: String,
}

/// A line of a watch.
#[derive(Debug, Deserialize)]
#[serde(tag = "type", content = "object", rename_all = "UPPERCASE")]
enum Event {
    Added(Object),
    Modified(Object),
    Deleted(Object),
    /// Nothing has changed up to a version.
    Bookmark(Bookmark),
    /// The watch has failed.
    Error(Reason),
}

/// A pod or an endpoint slice.
#[derive(Debug, Deserialize)]
struct Object {
    metadata: Metadata,
    // Only in pods.
    #[serde(default)]
    status: Status,
    // Only in endpoint slices.
    endpoints: Option<Vec<Endpoint>>,
    ports: Option<Vec<Port>>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metadata {
    name: String,
    resource_version: Option<String>,
    deletion_timestamp: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
struct Status {
    #[serde(default)]
    phase: String,
    #[serde(rename = "podIP")]
    pod_ip: Option<String>,
}

#[derive(Debug, Deserialize)]
struct Bookmark {
    metadata: ListMetadata,
}

#[derive(Debug, Deserialize)]
struct Reason {
    message: String,
}

#[derive(Debug, Deserialize)]
struct Endpoint {
    addresses: Vec<String>,
    #[serde(default)]
    conditions: Conditions,
}

#[derive(Debug, Default, Deserialize)]
struct Conditions {
    terminating: Option<bool>,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
struct Port {
    name: Option<String>,
    port: Option<u16>,
    protocol: Option<String>,
}

/// The hosts of an object, and the ports that it names.
#[derive(Debug, PartialEq, Eq)]
struct Hosts {
    hosts: OrdSet<String>,
    ports: Vec<Port>,
}

/// All objects that match.
#[derive(Debug, Default)]
pub(super) struct Objects {
    version: String,
    objects: OrdMap<String, Hosts>,
}

impl Objects {
    /// The resource version up to which all changes have been applied.
    pub(super) fn version(&self) -> &str {
        &self.version
    }

    /// Adds a page, and returns the continuation token if there is another.
    pub(super) fn extend(&mut self, list: List) -> Option<String> {
        let List { metadata: ListMetadata { resource_version, r#continue }, items } = list;
        self.version = resource_version;
        for object in items.unwrap_or_default() {
            self.objects.insert(object.metadata.name.clone(), object.hosts());
        }
        (!r#continue.is_empty()).then_some(r#continue)
    }

    /// Applies one line of a watch. Returns whether the addresses may have changed.
    pub(super) fn apply(&mut self, line: &[u8]) -> Result<bool, DiscoveryError> {
        let event = serde_json::from_slice(line).map_err(|error| {
            DiscoveryError(format!("cannot parse a Kubernetes watch event: {error}"))
        })?;
        let (object, is_there) = match event {
            Event::Added(object) | Event::Modified(object) => (object, true),
            Event::Deleted(object) => (object, false),
            Event::Bookmark(Bookmark { metadata }) => {
                self.version = metadata.resource_version;
                return Ok(false);
            }
            Event::Error(reason) => return Err(DiscoveryError(reason.message)),
        };
        let name = object.metadata.name.clone();
        if let Some(version) = &object.metadata.resource_version {
            self.version.clone_from(version);
        }
        if !is_there {
            return Ok(self.objects.remove(&name).is_some());
        }
        let hosts = object.hosts();
        let has_changed = self.objects.get(&name) != Some(&hosts);
        self.objects.insert(name, hosts);
        Ok(has_changed)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.objects.is_empty()
    }

    /// Returns the addresses of the nodes, at `port` or else at the service's port.
    pub(super) fn discovered(
        &self,
        port: Option<u16>,
    ) -> Result<Vec<DiscoveredNode>, DiscoveryError> {
        let mut discovered = Vec::new();
        let mut failed = None;
        for object in self.objects.values().filter(|object| !object.hosts.is_empty()) {
            match port.map_or_else(|| object.port(), Ok) {
                Ok(port) => discovered.extend(object.hosts.iter().map(|host| {
                    let ip = host.parse().map(|ip| DiscoveredNode::at(ip, port));
                    ip.unwrap_or_else(|_| DiscoveredNode {
                        address: format!("{host}:{port}"),
                        node: None,
                    })
                })),
                // During a rollout that adds the port, some pods do not have it yet.
                Err(error) => failed = Some(error),
            }
        }
        failed.filter(|_| discovered.is_empty()).map_or(Ok(discovered), Err)
    }
}

impl Object {
    fn hosts(self) -> Hosts {
        let Self { metadata, status, endpoints, ports } = self;
        let has_ended = matches!(&*status.phase, "Succeeded" | "Failed");
        let is_ending = has_ended || metadata.deletion_timestamp.is_some();
        let of_pod = status.pod_ip.filter(|_| !is_ending);
        let endpoints = endpoints.unwrap_or_default().into_iter();
        let endpoints = endpoints.filter(|endpoint| endpoint.conditions.terminating != Some(true));
        let hosts = endpoints.flat_map(|endpoint| endpoint.addresses).chain(of_pod);
        let hosts = hosts.filter(|host| !host.is_empty()).collect();
        Hosts { hosts, ports: ports.unwrap_or_default() }
    }
}

impl Hosts {
    /// Returns the TCP port that is named `starlings`, or else the only TCP port.
    fn port(&self) -> Result<u16, DiscoveryError> {
        let is_tcp = |port: &&Port| port.protocol.as_ref().is_none_or(|it| it == "TCP");
        let all: Vec<_> = self.ports.iter().filter(is_tcp).collect();
        let named = all.iter().find(|port| port.name.as_deref() == Some(PORT_NAME));
        let only = all.first().filter(|_| all.len() == 1);
        named.or(only).and_then(|port| port.port).ok_or_else(|| {
            let names = all.iter().filter_map(|port| port.name.as_deref()).collect::<Vec<_>>();
            let has = if names.is_empty() { "none".into() } else { names.join(", ") };
            DiscoveryError(format!(
                "cannot choose a port of the service (its named TCP ports: {has}): name one of its ports {PORT_NAME:?}, or write `kubernetes:NAME:PORT`"
            ))
        })
    }
}
