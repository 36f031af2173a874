//! A lock file with checkpoints, as release 0.1.7 wrote it. A new format must change neither the file nor these tests.

use serde::{Deserialize, Serialize};
use starlings::prelude::*;
use starlings_testing::{SchemaChange, Schemas, Verdict};

use crate::schemas::builder;

const LOCK: &str = "tests/worlds/schemas_file/checkpoints.lock";

#[derive(Serialize, Deserialize)]
struct Progress {
    lines: u32,
    stage: Stage,
}

#[derive(Serialize, Deserialize)]
enum Stage {
    Reading,
    Failed { cause: String },
}

struct Import;

#[actor(name = "shop.import")]
impl Import {
    fn init(_file: String) -> Self {
        Self
    }
    #[call]
    fn lines(&self) -> u32 {
        0
    }
}

fn residents() -> Schemas {
    Schemas::of(&builder()).residents::<Import>("imports")
}

/// The file has format 2, so its method also gains a definition.
fn stored_changes(schemas: &Schemas) -> Vec<SchemaChange> {
    let mut changes = schemas.compare(LOCK).unwrap();
    changes.retain(|change| change.to_string() != "shop.import lines: its description changed");
    changes
}

#[test]
fn unchanged_checkpoints_show_no_change() {
    assert_eq!(stored_changes(&residents().checkpoints::<Progress>("imports")), []);
}

#[test]
fn a_type_that_cannot_read_the_locked_checkpoints_breaks() {
    #[derive(Serialize, Deserialize)]
    struct Progress {
        lines: String,
        stage: Stage,
    }

    let changes = stored_changes(&residents().checkpoints::<Progress>("imports"));
    let [change] = &changes[..] else { panic!("{changes:?}") };
    assert_eq!(change.verdict(), Verdict::Breaks);
    assert!(change.to_string().contains("checkpoints of imports"), "{change}");
}
