use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::{exemplar::CounterWithExemplar, info::Info};
use prometheus_client::registry::{Registry, Unit};

use super::*;

fn rewritten(text: &str) -> String {
    let once = Exposition::parse(text).unwrap().text;
    assert_eq!(Exposition::parse(&once).unwrap().text, once);
    once
}

#[test]
fn valid_text_is_unchanged() {
    let text = r#"# HELP wait_seconds The wait, with a \\ and a \n.
# TYPE wait_seconds histogram
wait_seconds_bucket{path="a \"b\" \\ \n # {c},",le="+Inf"} 2
wait_seconds_sum -1.5e3
wait_seconds_count 18446744073709551615 1700000000000
shop:ratio{size="größer"} NaN
"#;
    assert_eq!(rewritten(text), text);
    assert_eq!(rewritten(""), "");
}

#[test]
fn loose_text_is_rewritten() {
    for (text, expected) in [
        ("orders 1", "orders 1\n"),
        ("orders 1\r\n\r\n# EOF\nrefunds 2\n# EOF", "orders 1\nrefunds 2\n"),
        ("\t orders { a = \"1\" , } \t 1 ", "orders{a=\"1\"} 1\n"),
        ("orders{} inf\nrefunds -nan\nlosses -1e999", "orders +Inf\nrefunds NaN\nlosses -Inf\n"),
        ("# HELP orders\n# HELP refunds In C:\\shop\n# a comment", ""),
    ] {
        assert_eq!(rewritten(text), expected);
    }
}

#[test]
fn open_metrics_of_a_client_library_become_the_older_format() {
    let sent = CounterWithExemplar::<Vec<(&str, &str)>>::default();
    sent.inc_by(7, Some(vec![("trace_id", "1f")]), None);
    let mut registry = Registry::default();
    registry.register_with_unit("sent", "Sent", Unit::Bytes, sent);
    registry.register("build", "Build", Info::new(vec![("version", "1")]));
    let mut text = String::new();
    encode(&mut text, &registry).unwrap();

    let expected = "# HELP sent_bytes_total Sent.\n# TYPE sent_bytes_total counter\nsent_bytes_total 7\n\
        # HELP build_info Build.\n# TYPE build_info gauge\nbuild_info{version=\"1\"} 1\n";
    assert_eq!(rewritten(&text), expected);
}

#[test]
fn a_counter_is_renamed_only_after_samples_that_have_no_description() {
    for text in [
        "# TYPE orders counter\norders 1\norders_total 2\n",
        "# TYPE orders_total counter\norders_total 1\n",
        "# TYPE orders gauge\norders_total 1\n",
        "# TYPE orders_total gauge\n# TYPE orders counter\norders_total 1\n",
        "# TYPE orders counter\n",
    ] {
        assert_eq!(rewritten(text), text);
    }
}

#[test]
fn a_malformed_line_is_refused_with_its_rule() {
    for (line, rule) in [
        ("open-orders 1", "a metric's name must match"),
        ("<html>", "a metric's name must match"),
        ("# TYPE", "a metric's name must match"),
        ("starlings_peers 1", "must not begin with `starlings_`"),
        ("# HELP starlings_peers Peers.", "must not begin with `starlings_`"),
        ("refunds", "must have a number"),
        ("refunds 1,5", "must have a number"),
        ("refunds 1 apples", "only a timestamp"),
        ("refunds 1 1700000000.5", "only a timestamp"),
        ("refunds{a=1} 1", "labels must have the form"),
        ("refunds{a=\"1} 1", "labels must have the form"),
        ("refunds{a=\"say \"hi\"\"} 1", "labels must have the form"),
        ("refunds{a=\"1\" 1", "labels must have the form"),
        ("refunds{a.b=\"1\"} 1", "a label's name must match"),
        ("refunds{__name__=\"starlings_peers\"} 1", "a label's name must match"),
        ("refunds{a=\"C:\\shop\"} 1", "must be doubled"),
        ("refunds{a=\"1\",b=\"1\",a=\"2\"} 1", "each label at most once"),
        ("orders{b=\"2\",a=\"1\"} 2", "only one sample"),
        ("# HELP orders Again.", "at most one HELP line"),
        ("# TYPE orders gauge", "must come before the samples"),
        ("# TYPE refunds number", "a type must be"),
    ] {
        let text = format!("# HELP orders Orders.\norders{{a=\"1\",b=\"2\"}} 1\n{line}\n");
        let error = Exposition::parse(&text).unwrap_err().to_string();
        assert!(error.contains(rule) && error.ends_with(&format!("in line 3: {line}")), "{error}");
    }
}

#[test]
fn a_text_and_the_quote_in_its_error_are_bounded() {
    let error = |bytes| Exposition::parse(&"é".repeat(bytes / 2)).unwrap_err().to_string();
    assert!(error(TEXT_BYTES_MAX + 2).contains("must have at most"));
    assert_eq!(error(TEXT_BYTES_MAX).matches('é').count(), QUOTE_LEN_MAX);
}
