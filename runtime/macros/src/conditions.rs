//! Lets the compiler evaluate the `#[cfg]` and `#[cfg_attr]` attributes on an actor's methods and their parameters.
//!
//! A macro sees those attributes unevaluated. So the block is emitted twice, once for each value of one condition, and with
//! `#[actor]` on it again. The compiler discards one copy and expands the other, until no condition is left.
//!
//! Copying each condition instead would affect every generated item, and the numbering of the methods.

use proc_macro2::{TokenStream, TokenTree};
use quote::{ToTokens, quote};
use syn::{
    Attribute, FnArg, ImplItem, ItemImpl, ItemTrait, Meta, Path, Signature, TraitItem, parse_quote,
};

/// An impl block or a trait.
pub(crate) trait Block: Clone + ToTokens {
    /// Calls `keep` with the attributes of each method and parameter, and removes those for which it returns `false`.
    fn retain_parts(&mut self, keep: Keep<'_>);
}

type Keep<'a> = &'a mut dyn FnMut(&mut Vec<Attribute>) -> bool;

/// Returns the two copies of the block, unless it has no condition.
pub(crate) fn split(rt: &Path, options: &TokenStream, block: &impl Block) -> Option<TokenStream> {
    let mut first = None;
    block.clone().retain_parts(&mut |attrs| {
        first = first.take().or_else(|| attrs.iter().find_map(Conditional::of));
        true
    });
    let condition = first?.condition;
    let [with, without] = [true, false].map(|holds| {
        let mut block = block.clone();
        block.retain_parts(&mut |attrs| evaluate(attrs, &condition, holds));
        block
    });
    Some(quote! {
        #[cfg(#condition)] #[#rt::actor(#options)] #with
        #[cfg(not(#condition))] #[#rt::actor(#options)] #without
    })
}

impl Block for ItemImpl {
    fn retain_parts(&mut self, keep: Keep<'_>) {
        self.items.retain_mut(|item| {
            let ImplItem::Fn(method) = item else { return true };
            retain_parameters(&mut method.sig, keep);
            keep(&mut method.attrs)
        });
    }
}

impl Block for ItemTrait {
    fn retain_parts(&mut self, keep: Keep<'_>) {
        self.items.retain_mut(|item| {
            let TraitItem::Fn(method) = item else { return true };
            retain_parameters(&mut method.sig, keep);
            keep(&mut method.attrs)
        });
    }
}

fn retain_parameters(signature: &mut Signature, keep: Keep<'_>) {
    let inputs = std::mem::take(&mut signature.inputs).into_iter();
    let kept = inputs.filter_map(|mut input| match &mut input {
        FnArg::Typed(typed) => keep(&mut typed.attrs).then_some(input),
        FnArg::Receiver(_) => Some(input),
    });
    signature.inputs = kept.collect();
}

/// Replaces the attributes that have this condition. Returns whether their item exists.
fn evaluate(attrs: &mut Vec<Attribute>, condition: &TokenStream, holds: bool) -> bool {
    let mut exists = true;
    for attribute in std::mem::take(attrs) {
        let is_same = |it: &Conditional| it.condition.to_string() == condition.to_string();
        match Conditional::of(&attribute).filter(is_same).map(|it| it.attributes) {
            None => attrs.push(attribute),
            Some(None) => exists &= holds,
            Some(Some(inner)) if holds => attrs.extend(inner.iter().map(|it| parse_quote!(#[#it]))),
            Some(Some(_)) => {}
        }
    }
    exists
}

struct Conditional {
    condition: TokenStream,
    /// The attributes in a `#[cfg_attr]`, or `None` for a `#[cfg]`.
    attributes: Option<Vec<TokenStream>>,
}

impl Conditional {
    fn of(attribute: &Attribute) -> Option<Self> {
        let Meta::List(list) = &attribute.meta else { return None };
        let is_cfg_attr = list.path.is_ident("cfg_attr");
        let tokens: Vec<_> = list.tokens.clone().into_iter().collect();
        let is_comma =
            |token: &TokenTree| matches!(token, TokenTree::Punct(it) if it.as_char() == ',');
        let mut parts =
            tokens.split(is_comma).filter(|part| !part.is_empty()).map(|it| quote!(#(#it)*));
        let condition = parts.next().filter(|_| is_cfg_attr || list.path.is_ident("cfg"))?;
        Some(Self { condition, attributes: is_cfg_attr.then(|| parts.collect()) })
    }
}
