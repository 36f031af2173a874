//! The sampling decision of a trace context, which 0.1.4 keeps.

use starlings::actors::TraceContext;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let header = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00";
    let context: TraceContext = header.parse()?;
    assert!(!context.is_sampled());
    assert_eq!(context.to_string(), header);
    Ok(())
}
