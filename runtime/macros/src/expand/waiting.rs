//! Generates the casts that wait for room, for both a `Pid` and a `Ref`.

use proc_macro2::TokenStream;
use quote::{format_ident, quote};
use syn::ext::IdentExt as _;

use super::{bound_fields, hidden_type, message_ident, variant};
use crate::parse::{Actor, Function, Kind};

/// Generates the impl of `Casts`, and the type that `waiting` returns. Its methods are `#[inline]`, so that no machine
/// code is emitted for those that the program does not use.
pub(super) fn casts(actor: &Actor) -> Option<TokenStream> {
    functions(actor).next()?;
    let ty = &actor.ty;
    let rt = &actor.options.runtime;
    let message = message_ident(actor);
    let name = format_ident!("__Starlings{}WaitingCasts", actor.ident);
    let (generics, _, bounds) = actor.block.generics.split_for_impl();
    let mut borrowing = actor.block.generics.clone();
    borrowing.params.insert(0, syn::parse_quote!('__starlings));
    let (borrowing, arguments, _) = borrowing.split_for_impl();
    let methods = functions(actor).map(|function| {
        let Function { ident, docs, .. } = function;
        let variant = variant(function);
        let parameters = function.arguments().map(|(arg, ty)| quote!(#arg: #ty));
        let args = bound_fields(function, None);
        quote! {
            #(#docs)*
            #[inline]
            pub fn #ident(&self #(, #parameters)*) -> #rt::WaitingCast<'__starlings, #ty> {
                self.0.cast(#message::#variant { #(#args),* })
            }
        }
    });
    let hidden = hidden_type();
    Some(quote! {
        #hidden
        pub struct #name #borrowing (#rt::generated::CastTo<'__starlings, #ty>) #bounds;

        #[allow(
            missing_docs, unreachable_pub, private_interfaces, private_bounds, dead_code, clippy::all,
            clippy::pedantic, clippy::nursery,
            reason = "mirrors the actor's own methods"
        )]
        impl #borrowing #name #arguments #bounds {
            #(#methods)*
        }

        #[automatically_derived]
        impl #generics #rt::Casts for #ty #bounds {
            type Waiting<'__starlings> = #name #arguments;

            #[inline]
            fn waiting(__starlings_to: #rt::generated::CastTo<'_, Self>) -> Self::Waiting<'_> {
                #name(__starlings_to)
            }
        }
    })
}

/// Generates the method `waiting` of a `Ref`, unless the actor has a method of that name.
pub(super) fn method_of_ref(actor: &Actor) -> Option<TokenStream> {
    functions(actor).next()?;
    let ty = &actor.ty;
    let rt = &actor.options.runtime;
    actor.methods.iter().all(|method| method.function.ident.unraw() != "waiting").then(|| {
        quote! {
            /// Returns the actor's casts in a form that waits for room instead of failing with `Overloaded`.
            #[inline]
            pub fn waiting(&self) -> <#ty as #rt::Casts>::Waiting<'_> {
                self.0.waiting::<#ty>()
            }
        }
    })
}

fn functions(actor: &Actor) -> impl Iterator<Item = &Function> {
    let casts = actor.methods.iter().filter(|method| matches!(method.kind, Kind::Cast));
    casts.map(|method| &method.function)
}
