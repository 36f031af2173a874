//! A node checks when it starts that it provides the `#[local]` parameters of what other nodes may run on it.

use starlings::StartNodeError;
use starlings::prelude::*;

#[derive(Clone)]
struct Factor(u32);

struct Scaler(Factor);

#[actor(name = "it.scaler")]
impl Scaler {
    fn init(#[local] factor: Factor) -> Self {
        Self(factor)
    }

    #[call]
    fn factor(&self) -> u32 {
        self.0.0
    }
}

#[remote(name = "it.scale")]
fn scale(input: u32, #[local] factor: Factor) -> u32 {
    input * factor.0
}

#[tokio::test(start_paused = true)]
async fn a_node_that_lacks_a_resource_does_not_start_and_names_the_type() {
    let builder = || Node::builder("a@h").provide(7_u8);
    for builder in [builder().spawnable::<Scaler>(), builder().function(scale)] {
        let started = builder.start().await;
        let Err(error @ StartNodeError::NotProvided(_)) = started else { panic!("{started:?}") };
        let text = error.to_string();
        assert!(text.contains("resources::Factor`") && text.ends_with("`u8`"), "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_value_of_a_type_is_provided_whatever_the_order_of_registration() {
    let builder = Node::builder("a@h").provide(Factor(2)).spawnable::<Scaler>().function(scale);
    let node = builder.provide(Factor(3)).start().await.unwrap();
    assert_eq!(node.spawn::<Scaler>(()).await.unwrap().factor().await, Ok(3));
    assert_eq!(node.on(node.name()).run(scale, 5).await, Ok(15));
    assert_eq!(node.provided::<Factor>().unwrap().0, 3);
    node.provided::<u8>().unwrap_err();
}
