//! What the macro reports for an actor that is written wrongly: the user's line, and what to write.

#[test]
fn errors_point_at_the_users_line() {
    trybuild::TestCases::new().compile_fail("tests/ui/*.rs");
}
