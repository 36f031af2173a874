//! Runs one of the programs in `programs`. Usage: `released-programs NAME`.

use std::process::ExitCode;

macro_rules! programs {
    ($($name:ident $path:tt)*) => {
        $(#[path = $path] mod $name;)*

        const PROGRAMS: &[(&str, fn() -> ExitCode)] = &[$((stringify!($name), $name::run_as_program)),*];
    };
}

include!(concat!(env!("OUT_DIR"), "/programs.rs"));

fn main() -> ExitCode {
    let wanted = std::env::args().nth(1).unwrap_or_default();
    let Some((_, run)) = PROGRAMS.iter().find(|(name, _)| *name == wanted) else {
        eprintln!("there is no program {wanted:?}; usage: released-programs NAME");
        return ExitCode::FAILURE;
    };
    run()
}
