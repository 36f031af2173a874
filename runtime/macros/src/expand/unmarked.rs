//! Generates the stubs that explain a call, on a `Ref`, of a method that is not a handler.

use proc_macro2::TokenStream;
use quote::{format_ident, quote};

use super::hidden_type;
use crate::parse::{Actor, Unmarked};

pub(super) fn stubs(actor: &Actor) -> Option<TokenStream> {
    actor.unmarked.first().filter(|_| !actor.options.built_in)?;
    let rt = &actor.options.runtime;
    let (generics, arguments, bounds) = actor.block.generics.split_for_impl();
    let name = format_ident!("__Starlings{}Unmarked", actor.ident);
    let by_ref = super::reference::methods_ident(actor);
    let stubs = actor.unmarked.iter().map(|Unmarked { ident, arguments_count }| {
        let types: Vec<_> = (0..*arguments_count).map(|at| format_ident!("T{at}")).collect();
        quote! {
            pub fn #ident<R #(, #types)*>(&self #(, _: #types)*) -> ::core::future::Ready<::core::result::Result<R, #rt::CallError>>
            where
                for<'a> &'a Self: #rt::generated::IsMessage,
            {
                ::core::unreachable!()
            }
        }
    });
    let hidden = hidden_type();
    Some(quote! {
        #hidden
        #[derive(::core::fmt::Debug)]
        pub struct #name;

        #[allow(
            missing_docs, unreachable_pub, dead_code, non_snake_case, clippy::all, clippy::pedantic, clippy::nursery,
            reason = "mirrors the actor's own methods"
        )]
        impl #name {
            #(#stubs)*
        }

        #[automatically_derived]
        impl #generics ::core::ops::Deref for #by_ref #arguments #bounds {
            type Target = #name;

            #[inline]
            fn deref(&self) -> &#name {
                &#name
            }
        }
    })
}
