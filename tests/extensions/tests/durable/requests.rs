//! Calls with an idempotency key.

use super::*;

/// Retries a transfer of 10 until it is answered.
async fn pay(
    from: &Ref<Account>,
    to: &Ref<Account>,
    request_id: &str,
) -> Result<i64, DurableError> {
    loop {
        match from.transfer(to.clone(), 10).timeout(secs(2)).idempotency_key(request_id).await {
            Err(error) if error.is_retry_safe() => sleep(ms(500)).await,
            outcome => return outcome,
        }
    }
}

// promise: durable.call
#[test]
fn a_retry_after_a_crash_takes_effect_once() {
    on_three(seeds(2), async |world, [a, b, _]| {
        let (from, to) = (account(&a, key_on(&b).await?), treasury(&a));
        let crash = async {
            sleep(ms(world.random(0..15))).await;
            world.crash(&b);
        };
        let (one, other, ()) =
            tokio::join!(biased; pay(&from, &to, "1"), pay(&from, &to, "1"), crash);
        assert_eq!([one?, other?], [OPENING_BALANCE - 10; 2]);
        sleep(secs(40)).await;
        assert_eq!((from.balance().await?, to.balance().await?), (OPENING_BALANCE - 10, 10));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_retry_through_a_lost_quorum_takes_effect_once() {
    seeds(1).run(async |world| {
        let [a, b, c] = start_with(&world, ["a", "b", "c"], Store::Voters, bank).await?;
        let (from, to) = (account(&a, key_on(&a).await?), treasury(&a));
        pay(&from, &to, "1").await?;
        world.kill(&b);
        world.kill(&c);
        let outage = async {
            sleep(secs(40)).await;
            tokio::try_join!(biased; world.restart(&b), world.restart(&c))
        };
        let (balance, restarted) = tokio::join!(biased; pay(&from, &to, "2"), outage);
        restarted?;
        sleep(secs(70)).await;
        assert_eq!((balance?, to.balance().await?), (OPENING_BALANCE - 20, 20));
        Ok(())
    });
}

#[test]
fn a_request_id_is_refused_if_it_is_invalid_or_comes_with_other_arguments() {
    on_one(bank, async |_, node| {
        let it = account(&node, "k");
        it.deposit(1).idempotency_key("1").await?;
        let reused = it.deposit(2).idempotency_key("1").await;
        assert!(matches!(reused, Err(DurableError::RequestIdReused)));
        for invalid in [String::new(), "x".repeat(129)] {
            let error = it.deposit(4).idempotency_key(&invalid).await.unwrap_err();
            assert!(matches!(error, DurableError::Failed(_)) && !error.is_retry_safe());
        }
        assert_eq!(it.balance().await?, OPENING_BALANCE + 1);
        Ok(())
    });
}

#[derive(Default, Serialize, Deserialize)]
struct Brief(u64);

#[actor(name = "test.brief", durable = Strict, idempotency_secs = 10)]
impl Brief {
    #[call]
    fn add(&mut self, reply_bytes: usize) -> (u64, String) {
        self.0 += 1;
        assert!(reply_bytes != 13, "an unlucky number");
        (self.0, "x".repeat(reply_bytes))
    }
}

#[test]
#[ignore = "slow"]
fn request_ids_outlast_an_outage_expire_in_use_and_are_limited() {
    let children = || vec![Keyed::<Brief>::default().into_child("brief")];
    on_each(&[Store::OldDatabase], children, async |_, node| {
        let brief = node.keyed::<Brief>("brief").get("k");
        let add = async |id: &str, bytes| brief.add(bytes).idempotency_key(id).await.map(|it| it.0);
        assert!(matches!(add("first", 13).await, Err(DurableError::Failed(_))));
        assert_eq!(add("first", 0).await?, 1);
        sleep(secs(3600)).await;
        assert_eq!((add("second", 0).await?, add("first", 0).await?), (2, 1));
        for second in 0..10 {
            sleep(secs(1)).await;
            add(&second.to_string(), 0).await?;
        }
        assert_eq!(add("first", 0).await?, 13);

        add("large", 256 << 10).await?;
        assert!(matches!(add("next", 0).await, Err(DurableError::Full)));
        sleep(secs(11)).await;
        assert_eq!(add("next", 0).await?, 15);
        Ok(())
    });
}

#[test]
fn request_ids_expire_although_no_further_call_has_one() {
    let children = || vec![Keyed::<Brief>::default().into_child("brief")];
    on_each(&[Store::OldDatabase], children, async |_, node| {
        let kind = node.keyed::<Brief>("brief");
        kind.get("k").add(1000).idempotency_key("1").await?;
        for _ in 0..12 {
            sleep(secs(1)).await;
            kind.get("k").add(0).await?;
        }
        // The ID is new again, so other arguments are no conflict.
        kind.get("k").add(1).idempotency_key("1").await?;
        Ok(())
    });
}

#[test]
fn timings_name_the_methods_of_idempotent_calls_and_durable_sends() {
    on_one(bank, async |_, node| {
        account(&node, "a").transfer(account(&node, "b"), 1).idempotency_key("1").await?;
        sleep(secs(1)).await;

        let timings = node.read_timings();
        for (operation, method) in
            [("call", "transfer"), ("handler", "transfer"), ("handler", "deposit")]
        {
            let timing = timings
                .iter()
                .find(|timing| timing.operation == operation && timing.method == Some(method));
            assert_eq!(timing.unwrap().buckets.iter().sum::<u64>(), 1, "{operation} of {method}");
        }
        Ok(())
    });
}
