//! Tests of the macro's errors for incorrect actors. Each error must point to the user's line and say what to write
//! instead.

#[test]
fn errors_point_at_the_users_line() {
    trybuild::TestCases::new().compile_fail("tests/ui/*.rs");
}
