//! The verdicts of the schema lock on the parameters of jobs.

use starlings::prelude::*;
use starlings_jobs::Job;
use starlings_testing::Schemas;
use starlings_testing::Verdict::{Breaks, Compatible, Misread, OldBuildsCannotRead};

use crate::schemas::{assert_worst, builder, changes};

macro_rules! job {
    ($($name:ident: $type:ty),*) => {{
        #[remote(name = "shop.refund")]
        async fn refund(_job: Job, $($name: $type),*) -> Result<(), std::fmt::Error> {
            Ok(())
        }
        Schemas::of(&builder()).job(refund)
    }};
}

#[test]
fn parameters_are_compared_by_name_and_then_by_position() {
    let old = job!(_customer: u64, _cents: u64);
    for (new, verdict, text) in [
        (job!(_cents: u64, _customer: u64), Misread, ", cents: has moved"),
        (job!(_amount: u64, _buyer: u64), Misread, ", amount: was renamed"),
        (job!(_buyer: u64, _cents: u64), Compatible, ", buyer: was renamed"),
        (job!(_customer: u64, _cents: u64, _note: Option<String>), Compatible, ", note: was added"),
        (job!(_customer: u64), OldBuildsCannotRead, ", cents: was removed"),
        (job!(_customer: u64, _cents: u64, _note: String), Breaks, ", note: was added"),
        (job!(_customer: String, _cents: u64), Breaks, ", customer: u64 became"),
        (Schemas::of(&builder()), Breaks, ": was removed or renamed; values"),
    ] {
        assert_worst(&changes(&old, &new), verdict, &format!("job shop.refund{text}"));
    }
    let old = job!(_order: u64, _limit: Option<u32>);
    let changes = changes(&old, &job!(_max: Option<u32>, _order: u64));
    assert_worst(&changes, Misread, "job shop.refund, order: has moved");
}
