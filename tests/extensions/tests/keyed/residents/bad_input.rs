//! Requests and declarations that must fail with their cause, while the other residents keep running.

use starlings::inspection::Query;
use starlings::keyed::KeyedError;
use starlings_testing::{Schemas, Verdict};

use super::*;

/// A match in a later build, whose argument has another type.
struct Renamed;

#[actor(name = "lobby.match")]
impl Renamed {
    fn init(_title: String) -> Self {
        Self
    }

    #[call]
    fn ping(&self) {}
}

async fn later_host(builder: NodeBuilder) -> Fallible<Node> {
    host_of(builder, Keyed::<Renamed>::residents().shards(64)).await
}

#[test]
fn a_bad_start_is_refused_with_its_cause() {
    seeds(1).run(async |world| {
        LOG.take();
        let startup = async |builder| host_of(builder, declared().max_actors(2)).await;
        let [a] = world.start(["a"], startup).await?;
        start_all(&a, 0..1).await?;
        let (matches, renamed) = (matches(&a), a.keyed::<Renamed>("matches"));

        let refused = [
            renamed.start("x", "x".repeat(2 << 20)).await,
            renamed.start("x", "final".to_owned()).await,
            matches.start("m0", Plan::Play(9)).await,
            matches.start("", Plan::Play(9)).await,
            a.keyed::<Match>("absent").start("x", Plan::Play(9)).await,
        ];
        let kinds = refused.map(|outcome| outcome.unwrap_err().kind());
        assert_eq!(kinds, ["TooLarge", "BadArguments", "InUse", "BadKey", "Unavailable"]);

        start_all(&a, 1..2).await?;
        assert_eq!(
            matches.start("x", Plan::Play(9)).await,
            Err(KeyedError::Full(a.name().clone()))
        );
        assert_eq!(matches.list().await?, ["m0", "m1"]);
        assert_scores(&a, 0..2, 0).await
    });
}

#[test]
fn the_methods_of_kept_keys_and_of_residents_do_not_mix() {
    seeds(1).run(async |world| {
        LOG.take();
        let [a] = world.start(["a"], host).await?;
        let ordinary = Keyed::<Match>::by(|_| Plan::Play(0)).into_child("ordinary");
        Supervisor::one_for_one().child(ordinary).start(&a).await?;
        start_all(&a, 0..1).await?;

        let ordinary = a.keyed::<Match>("ordinary");
        for (outcome, remedy) in [
            (matches(&a).keep("m1").await, "use `start` and `stop`"),
            (matches(&a).release("m0").await, "use `start` and `stop`"),
            (ordinary.start("x", Plan::Play(0)).await, "`Keyed::residents`"),
            (ordinary.stop("x").await.map(drop), "`Keyed::residents`"),
            (ordinary.list().await.map(drop), "`Keyed::residents`"),
        ] {
            assert!(
                matches!(&outcome, Err(KeyedError::Mismatch(why)) if why.contains(remedy)),
                "{outcome:?}"
            );
        }
        assert_eq!((alive(), starts()), (1, 1));
        Ok(())
    });
}

#[test]
fn a_node_cannot_host_residents_as_ordinary_keyed_actors() {
    seeds(1).run(async |world| {
        let [_a, _b, _c, web] = cluster(&world).await?;
        let ordinary = Keyed::<Match>::by(|_| Plan::Play(0)).shards(64).into_child("matches");
        let error = Supervisor::one_for_one().child(ordinary).start(&web).await.unwrap_err();

        assert!(error.to_string().contains("as residents"), "{error}");
        Ok(())
    });
}

#[test]
fn arguments_that_no_longer_decode_are_reported_and_run_again_after_a_rollback() {
    seeds(1).run(async |world| {
        LOG.take();
        let [a] = world.start(["a"], host).await?;
        start_all(&a, 0..1).await?;
        let [b] = world.start(["b"], later_host).await?;
        a.shutdown().await;

        let renamed = b.keyed::<Renamed>("matches");
        renamed.start("new", "final".to_owned()).await?;
        wait(20).await;
        renamed.get("new").ping().await?;
        let error = renamed.get("m0").ping().await.unwrap_err();
        assert!(matches!(error, RefError::Start(SpawnError::BadArguments(_))), "{error}");
        let report = b.report(b.name(), Query::new("residents").filter("bad arguments")).await?;
        assert_eq!(report.column("id").collect::<Vec<_>>(), [&"m0".into()]);

        let a = world.restart(&a).await?;
        b.shutdown().await;
        assert_scores(&a, 0..1, 0).await
    });
}

#[test]
fn the_schema_lock_finds_arguments_that_would_no_longer_decode() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("schemas.lock");
    let schemas = || Schemas::of(&Node::builder("lobby@test"));
    schemas().residents::<Match>("matches").accept(&path).unwrap();

    let changes = schemas().residents::<Renamed>("matches").compare(&path).unwrap();
    let breaking = changes.iter().filter(|change| change.verdict() == Verdict::Breaks);
    let texts: Vec<_> = breaking.map(ToString::to_string).collect();
    assert!(texts.iter().any(|text| text.contains("arguments of matches")), "{changes:?}");
}
