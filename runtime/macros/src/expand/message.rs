//! Generates the message enum of an actor, and names its variants and fields for the other generators.

use proc_macro2::TokenStream;
use quote::{format_ident, quote};
use syn::Ident;

use super::implements::{self, Listed};
use crate::parse::{Actor, Argument, Function, Kind};

/// Generates the message enum, such as `enum CounterMessage { Add { k: i64 }, Get { reply: Reply<i64> } }`.
pub(super) fn message(actor: &Actor) -> TokenStream {
    let ident = message_ident(actor);
    let rt = &actor.options.runtime;
    let doc = format!("The messages of [`{}`], with one variant for each method.", actor.ident);

    let variants = actor.methods.iter().map(|method| {
        let docs = &method.function.docs;
        let name = variant(&method.function);
        let fields = method.function.fields().map(|Argument { name, ty, .. }| quote!(#name: #ty));
        let reply = match &method.kind {
            Kind::Cast => quote!(),
            Kind::Call(ty) => quote!(reply: #rt::Reply<#ty>),
        };
        quote!(#(#docs)* #name { #(#fields,)* #reply })
    });
    let wrapped = implements::listed(actor)
        .into_iter()
        .map(|Listed { variant, proxy, .. }| quote!(#variant(#proxy::Message)));
    let (generics, arguments, bounds) = actor.block.generics.split_for_impl();

    // An enum must use all its parameters, even if no method mentions them.
    let unused = if actor.block.generics.params.is_empty() {
        quote!()
    } else {
        let ty = &actor.ty;
        quote!(#[doc(hidden)] __StarlingsUnused(::core::convert::Infallible, ::core::marker::PhantomData<fn() -> #ty>))
    };

    quote! {
        #[doc = #doc]
        #[allow(
            missing_docs, unreachable_pub, private_interfaces, private_bounds, unnameable_types, dead_code,
            reason = "`pub` even if the actor is private"
        )]
        pub enum #ident #generics #bounds { #(#variants,)* #(#wrapped,)* #unused }

        #[automatically_derived]
        impl #generics ::core::fmt::Debug for #ident #arguments #bounds {
            fn fmt(&self, __starlings_f: &mut ::core::fmt::Formatter<'_>) -> ::core::fmt::Result {
                __starlings_f.write_str(::core::stringify!(#ident))
            }
        }
    }
}

pub(super) fn message_ident(actor: &Actor) -> Ident {
    format_ident!("{}Message", actor.ident)
}

/// The message enum with the actor's generic arguments.
pub(super) fn message_type(actor: &Actor) -> TokenStream {
    let ident = message_ident(actor);
    let (_, arguments, _) = actor.block.generics.split_for_impl();
    quote!(#ident #arguments)
}

/// Generates the match arm for the uninhabited variant that uses a generic actor's parameters.
pub(super) fn unused_arm(actor: &Actor) -> Option<TokenStream> {
    if actor.block.generics.params.is_empty() {
        return None;
    }

    let message = message_ident(actor);
    Some(quote!(#message::__StarlingsUnused(__starlings_never, _) => match __starlings_never {},))
}

pub(super) fn variant(function: &Function) -> Ident {
    variant_of(&function.ident)
}

/// Converts a method name such as `add_item` to a variant name such as `AddItem`.
pub(crate) fn variant_of(method: &Ident) -> Ident {
    let name = method.to_string();
    let name = name.trim_start_matches("r#");

    let mut variant = String::new();
    for word in name.split('_') {
        let mut letters = word.chars();
        if let Some(first) = letters.next() {
            variant.push(first.to_ascii_uppercase());
        }
        variant.push_str(letters.as_str());
    }
    Ident::new(&variant, method.span())
}

/// Generates the fields of a message with their variables, for an expression or a pattern. `mode` is the `ref` of a pattern.
pub(super) fn bound_fields(function: &Function, mode: Option<&TokenStream>) -> Vec<TokenStream> {
    let mut fields = Vec::new();
    for Argument { name, binding, .. } in function.fields() {
        if name == binding {
            fields.push(quote!(#mode #binding));
        } else {
            fields.push(quote!(#name: #mode #binding));
        }
    }
    fields
}

pub(super) fn calls(actor: &Actor) -> impl Iterator<Item = &Function> {
    let calls = actor.methods.iter().filter(|method| matches!(method.kind, Kind::Call(_)));
    calls.map(|method| &method.function)
}
