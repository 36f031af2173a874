//! A checkpoint that fails names its cause, and the previous one stays.

use serde::ser::Error as _;

use super::*;

/// A state that misbehaves on request.
#[derive(Debug, Default, Clone, PartialEq, Serialize, Deserialize)]
enum Draft {
    #[default]
    Empty,
    Text(String),
    #[serde(serialize_with = "refuse")]
    Unwritable(u8),
    #[serde(skip_deserializing)]
    Unreadable,
}

fn refuse<S: serde::Serializer>(_: impl Sized, _: S) -> Result<S::Ok, S::Error> {
    Err(S::Error::custom("the ink is dry"))
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
enum Attempt {
    Text(usize),
    Unwritable,
    Unreadable,
    Number,
}

struct Editor(Draft);

#[actor(name = "it.editor")]
impl Editor {
    fn init(cx: &mut Cx<Self>) -> Self {
        Self(cx.handed_on().unwrap_or_default())
    }

    #[call]
    async fn record(&self, attempt: Attempt, cx: &mut Cx<Self>) -> Result<(), CheckpointError> {
        let checkpoint = match attempt {
            Attempt::Text(bytes) => cx.checkpoint(&Draft::Text("x".repeat(bytes))),
            Attempt::Unwritable => cx.checkpoint(&Draft::Unwritable(0)),
            Attempt::Unreadable => cx.checkpoint(&Draft::Unreadable),
            Attempt::Number => cx.checkpoint(&7_u8),
        };
        checkpoint?.confirmed().await
    }

    #[call]
    fn first_draft(&self) -> Draft {
        self.0.clone()
    }
}

async fn editor_on_first_host(world: &World) -> Fallible<(String, [Node; 2])> {
    let hosts = cluster_of(world, Keyed::<Editor>::residents().shards(16).checkpoints::<Draft>());
    let [a, b] = hosts.await?;
    for id in ids().take(8) {
        a.keyed::<Editor>("scores").start(&id, ()).await?;
    }
    Ok((ids_on(&a).await?.remove(0), [a, b]))
}

#[test]
fn a_refused_checkpoint_names_its_cause_and_the_previous_one_stays() {
    seeds(1).run(async |world| {
        let (id, [a, b]) = editor_on_first_host(&world).await?;
        let editor = b.keyed::<Editor>("scores").get(&id);
        editor.record(Attempt::Text(2)).await??;

        for (attempt, text) in [
            (Attempt::Text(1 << 20), "bytes, but the limit for a checkpoint is 1048576"),
            (Attempt::Unwritable, "cannot encode the state for a checkpoint: the ink is dry"),
            (Attempt::Unreadable, "cannot encode the state for a checkpoint: "),
            (Attempt::Number, "bad_input::Draft`, but the state is a `u8`"),
        ] {
            let error = editor.record(attempt).await?.unwrap_err().to_string();
            assert!(error.contains(text), "{error}");
            let problem = problem(&a, "CheckpointFailed").unwrap();
            assert!(problem.contains(text) && problem.contains(&id), "{problem}");
        }

        a.kill(&editor.pid().await?);
        wait(2).await;
        assert_eq!(editor.first_draft().await?, Draft::Text("xx".to_owned()));
        kill(&world, &a).await;
        assert_eq!(editor.first_draft().await?, Draft::Text("xx".to_owned()));
        Ok(())
    });
}

#[test]
fn the_largest_checkpoint_reaches_the_other_host() {
    seeds(1).run(async |world| {
        let (id, [a, b]) = editor_on_first_host(&world).await?;
        let editor = b.keyed::<Editor>("scores").get(id);
        let too_large = editor.record(Attempt::Text(1 << 20)).await?;
        let Err(CheckpointError::TooLarge { bytes, bytes_max }) = too_large else { panic!() };
        let len = bytes_max - (bytes - (1 << 20));
        editor.record(Attempt::Text(len)).await??;

        kill(&world, &a).await;
        assert!(editor.first_draft().await? == Draft::Text("x".repeat(len)));
        Ok(())
    });
}

#[test]
fn a_checkpoint_that_no_other_host_answers_is_unconfirmed() {
    seeds(1).run(async |world| {
        let (id, [a, b]) = editor_on_first_host(&world).await?;
        let editor = a.keyed::<Editor>("scores").get(id);
        world.pause(&b);

        let error = editor.record(Attempt::Text(2)).await?.unwrap_err();
        assert_eq!(error, CheckpointError::Unconfirmed);
        assert!(error.to_string().starts_with("no other host has confirmed the checkpoint"));
        Ok(())
    });
}

#[test]
fn other_actors_are_told_of_the_alternatives() {
    seeds(1).run(async |world| {
        let [a] = cluster_of(&world, Keyed::<Editor>::residents()).await?;
        a.keyed::<Editor>("scores").start("e", ()).await?;
        let keyed = Keyed::<Editor>::default().into_child("keyed");
        let singleton = spec::<Editor>(()).cluster_name("singleton");
        Supervisor::one_for_one().child(keyed).child(singleton).start(&a).await?;

        for editor in [
            a.keyed::<Editor>("scores").get("e").pid().await?,
            a.keyed::<Editor>("keyed").get("e").pid().await?,
            a.names().get::<Editor>("singleton").pid().await?,
            a.spawn::<Editor>(()).await?,
        ] {
            let error = editor.record(Attempt::Text(2)).await?.unwrap_err();
            assert_eq!(error, CheckpointError::NotDeclared);
            assert!(error.to_string().ends_with("with `hand_on`, or as durable actors"));
        }
        Ok(())
    });
}

#[test]
fn only_residents_may_declare_checkpoints() {
    seeds(1).run(async |world| {
        let keyed = Keyed::<Editor>::default().checkpoints::<Draft>();
        let error = hosts_of(&world, ["a"], keyed).await.unwrap_err().to_string();
        assert!(error.contains("`checkpoints` applies only to `Keyed::residents`"), "{error}");
        Ok(())
    });
}

#[test]
fn a_checkpoint_that_crashes_init_is_reported_and_stays() {
    seeds(1).run(async |world| {
        let [a, b] = cluster(&world, Plan::Quiet).await?;
        let id = ids_on(&a).await?.remove(0);
        let unlucky = scores(&b).get(&id);
        unlucky.add(UNLUCKY - 5).await??;
        unlucky.crash()?;
        wait(10).await;
        assert!(problem(&a, "ResidentKeepsFailing").unwrap().contains("an unlucky score"));

        kill(&world, &a).await;
        wait(10).await;
        assert!(unlucky.read().await.unwrap_err().to_string().contains("an unlucky score"));
        for other in ids().filter(|other| *other != id) {
            assert_eq!(scores(&b).get(other).read().await?, 5);
        }

        IS_BUG_FIXED.set(true);
        wait(30).await;
        assert_eq!((unlucky.read().await?, RECEIVED.take()), (UNLUCKY, vec![]));
        Ok(())
    });
}

#[test]
fn a_stop_and_a_start_discard_a_checkpoint_that_crashes_init() {
    seeds(1).run(async |world| {
        let [a] = cluster(&world, Plan::Quiet).await?;
        let unlucky = scores(&a).get("s0");
        unlucky.add(UNLUCKY - 5).await??;
        unlucky.crash()?;
        wait(10).await;

        scores(&a).stop("s0").await?;
        assert_eq!(roster_len(&a), 2 * TOTAL - 1);
        scores(&a).start("s0", Plan::Quiet).await?;
        assert_eq!(unlucky.read().await?, 0);
        Ok(())
    });
}
