//! A session that is resumed, the setting from the environment, and what the reports and the metrics say of it.

use std::time::Duration;

use starlings::inspection::{Cell, Query};
use starlings::nodes::Recovery;
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::until;
use starlings_observer::Observer;
use starlings_runner::Access;

const METRICS: [&str; 7] = [
    "starlings_session_resumptions_total",
    "starlings_session_detours_total",
    "starlings_session_recoveries_refused_total",
    "starlings_session_stalled_lanes_total",
    "starlings_session_retained_bytes",
    "starlings_session_detour_seconds",
    "starlings_relayed_connections",
];

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    for (value, recovery) in
        [("off", Recovery::Off), ("resume", Recovery::Resume), ("'Detour'", Recovery::Detour)]
    {
        assert_eq!(Access::parse([("STARLINGS_RECOVERY", value)])?.recovery(), Some(recovery));
    }
    assert_eq!(Access::parse([("STARLINGS_RECOVERY", "")])?.recovery(), None);
    assert!(Access::parse([("STARLINGS_RECOVERY", "yes")]).is_err());

    let network = MemoryNetwork::default();
    let builder = |name: &str| {
        Node::builder(&format!("{name}@compat"))
            .cookie("the cookie of this program")
            .pipe(network.pipe(name))
            .listen(format!("memory:{name}"))
            .port_mapper(None)
            .recovery(Recovery::Resume)
            .resume_patience(Duration::from_secs(2))
    };
    let (a, b) = (builder("a").start().await?, builder("b").start().await?);
    a.connect_to(b.name()).at("memory:b").await?;
    a.report(b.name(), Query::new("node")).await?;

    network.cut("a", "b");
    let sessions = async || a.report(a.name(), Query::new("sessions")).await;
    let is_resumed = async || {
        sessions()
            .await
            .is_ok_and(|report| matches!(report.cell(0, "resumptions"), Some(Cell::Count(1..))))
    };
    until(Duration::from_secs(60), is_resumed).await?;
    for column in ["via", "detour_age"] {
        assert_eq!(sessions().await?.cell(0, column), Some(&Cell::Empty));
    }

    let metrics = Observer::new("127.0.0.1:0").start(&a).await?.metrics().await;
    assert!(METRICS.iter().all(|name| metrics.contains(&format!("\n{name}{{"))), "{metrics}");
    a.shutdown().await;
    b.shutdown().await;
    Ok(())
}
