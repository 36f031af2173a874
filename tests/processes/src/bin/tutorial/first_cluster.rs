//! The steps of the first tutorial. They share one executable, because each further one takes seconds to build.
//!
//! The variable `STEP` chooses the step, so that its arguments are those on the page.

// The reader's project has only the default lints.
#![allow(missing_docs, missing_debug_implementations, unreachable_pub, unused_qualifications)]
#![allow(elided_lifetimes_in_paths, clippy::nursery, clippy::pedantic, clippy::restriction)]

type Outcome = Result<(), Box<dyn std::error::Error>>;

macro_rules! steps {
    ($($step:ident $path:literal)*) => {
        $(mod $step {
            include!(concat!(env!("OUT_DIR"), $path));

            pub const MAIN: fn() -> crate::Outcome = main;
        })*

        fn main() -> Outcome {
            match std::env::var("STEP")?.as_str() {
                $(stringify!($step) => $step::MAIN(),)*
                other => Err(format!("the tutorial has no {other}").into()),
            }
        }
    };
}

steps! {
    step1 "/first-cluster/step1/main.rs"
    step2 "/first-cluster/step2/main.rs"
    step3 "/first-cluster/step3/main.rs"
    step4 "/first-cluster/step4/main.rs"
    step5 "/first-cluster/step5/main.rs"
    step6 "/first-cluster/step6/main.rs"
}
