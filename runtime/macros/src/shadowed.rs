//! Warns of an `#[info]` method that never runs, since an earlier one takes the same type.
//!
//! A macro can neither emit warnings nor see through type aliases. It therefore generates a method call for each pair
//! of event types, which resolves to a deprecated method only if the two types are the same.

use proc_macro2::TokenStream;
use quote::quote;
use syn::{Ident, ItemImpl};

use crate::parse::Actor;

/// Returns the actor's block, with the code that makes the compiler point out mistakes.
pub(crate) fn with_warnings(actor: &Actor) -> TokenStream {
    let block = ItemImpl { generics: actor.own_generics(), ..actor.block.clone() };
    let warnings = warnings(actor);
    let hidden = crate::hidden::warnings(actor);
    let shared_self = crate::shared_self::checks(actor);
    quote!(#shared_self #hidden #block #warnings)
}

fn warnings(actor: &Actor) -> Option<TokenStream> {
    let events = || {
        let events =
            actor.infos.iter().filter_map(|it| Some((&it.ident, it.arguments().next()?.1)));
        events.filter(|(_, ty)| !actor.is_generic(ty))
    };
    let mut calls = Vec::new();
    for (index, (name, later)) in events().enumerate() {
        let method = Ident::new("second_info", name.span());
        for (_, earlier) in events().take(index) {
            calls.push(quote!(__StarlingsEvents::<#earlier, #later>([], []).#method();));
        }
    }
    calls.first()?;
    Some(quote! {
        #[allow(dead_code, reason = "only the compiler looks at it")]
        const _: fn() = || {
            struct __StarlingsEvents<A, B>([A; 0], [B; 0]);
            impl<A> __StarlingsEvents<A, A> {
                #[deprecated = "this #[info] method never runs: an earlier #[info] method handles the same event type"]
                fn second_info(&self) {}
            }
            trait __StarlingsDiffer {
                fn second_info(&self) {}
            }
            impl<A, B> __StarlingsDiffer for __StarlingsEvents<A, B> {}
            #(#calls)*
        };
    })
}
