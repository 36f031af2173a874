//! Warns of a handler that callers cannot reach, because `Pid` or `Ref` has a method of the same name.
//!
//! A macro cannot emit warnings, so it uses a deprecated item at the handler's name.

use proc_macro2::TokenStream;
use quote::quote;
use syn::ext::IdentExt as _;
use syn::{Attribute, Ident, ImplItem};

use crate::parse::Actor;

pub(crate) fn warnings(actor: &Actor) -> TokenStream {
    actor.methods.iter().filter_map(|method| warning(actor, &method.function.ident)).collect()
}

fn warning(actor: &Actor, handler: &Ident) -> Option<TokenStream> {
    let name = handler.unraw().to_string();
    let address = hidden_by(&name)?;
    let note = format!("rename the handler `{name}`: the method `{name}` of {address} hides it");
    let used = Ident::new("HIDDEN_HANDLER", handler.span());
    let allowed = allowed_lints(actor, handler);
    Some(quote! {
        #(#allowed)*
        const _: () = {
            #[deprecated = #note]
            const #used: () = ();
            #used
        };
    })
}

/// Names the addresses that have this method, as their own or from a trait of Rust's prelude.
pub(crate) fn hidden_by(name: &str) -> Option<&'static str> {
    match name {
        "any" | "as_ref" | "call" | "cast" => Some("`Pid`"),
        "bind" | "clone_from" | "pid" => Some("`Ref`"),
        "cast_wait" | "clamp" | "clone" | "clone_into" | "cmp" | "eq" | "ge" | "gt" | "into"
        | "le" | "lt" | "max" | "min" | "ne" | "partial_cmp" | "to_owned" | "to_string"
        | "try_into" => Some("`Pid` and `Ref`"),
        _ => None,
    }
}

/// Returns the `#[allow]` attributes of the handler and its block. A deployed handler may have to keep its name.
fn allowed_lints<'a>(actor: &'a Actor, handler: &Ident) -> Vec<&'a Attribute> {
    let mut attributes = Vec::from_iter(&actor.block.attrs);
    for item in &actor.block.items {
        if let ImplItem::Fn(function) = item
            && function.sig.ident == *handler
        {
            attributes.extend(&function.attrs);
        }
    }
    attributes.retain(|attribute| {
        attribute.path().is_ident("allow") && matches!(attribute.style, syn::AttrStyle::Outer)
    });
    attributes
}
