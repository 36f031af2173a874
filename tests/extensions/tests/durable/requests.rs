//! Calls with an idempotency key.

use starlings_runtime::internal::inspection::NodeForInspection;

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
