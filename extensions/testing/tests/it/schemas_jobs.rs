//! The verdicts of the schema lock on the parameters of jobs.

use starlings::prelude::*;
use starlings_jobs::Job;
use starlings_testing::Schemas;
use starlings_testing::Verdict::{Breaks, Compatible, OldBuildsCannotRead};

use crate::schemas::{assert_worst, builder, changes};

macro_rules! job {
    ($($name:ident: $type:ty),*) => {{
        #[remote(name = "shop.refund")]
        async fn refund(_job: Job, $($name: $type),*) -> Result<(), std::fmt::Error> {
            Ok(())
        }
        Schemas::of(&builder().named_values()).job(refund)
    }};
}

#[test]
fn parameters_are_compared_by_name_and_then_by_position() {
    let old = job!(_customer: u64, _cents: u64);
    for (new, verdict, text) in [
        (job!(_cents: u64, _customer: u64), Compatible, ": the order"),
        (job!(_buyer: u64, _cents: u64), Compatible, ", buyer: was renamed"),
        (job!(_note: Option<String>, _customer: u64, _cents: u64), Compatible, ", note: was added"),
        (job!(_cents: u64), OldBuildsCannotRead, ", customer: was removed"),
        (job!(_customer: u64, _cents: u64, _note: String), Breaks, ", note: was added"),
        (job!(_customer: String, _cents: u64), Breaks, ", customer: u64 became"),
        (Schemas::of(&builder()), Breaks, ": was removed or renamed; values"),
    ] {
        assert_worst(&changes(&old, &new), verdict, &format!("job shop.refund{text}"));
    }
}
