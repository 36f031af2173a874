//! Explains why an `async` handler that takes `&self` does not compile if the actor's state is not `Sync`.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};

use crate::parse::Actor;

/// Generates a bound for each such handler. A generic actor needs none, because the macro adds `Sync` to its own bounds.
pub(crate) fn checks(actor: &Actor) -> Option<TokenStream> {
    let methods = actor.methods.iter().map(|method| &method.function);
    let handlers = methods.chain(&actor.infos).chain(&actor.terminate);
    let shared = handlers.filter(|handler| handler.is_async && !handler.may_change);
    let bounds: Vec<_> = shared
        .map(|handler| quote_spanned!(handler.ident.span()=> __StarlingsState: __StarlingsSync))
        .collect();
    if bounds.is_empty() || !actor.block.generics.params.is_empty() {
        return None;
    }

    let ty = &actor.ty;
    Some(quote! {
        #[allow(dead_code, clippy::pedantic, clippy::nursery, reason = "only the compiler looks at it")]
        const _: () = {
            #[diagnostic::on_unimplemented(
                message = "write `&mut self` instead of `&self` in this async handler",
                label = "`{Self}` is not `Sync`, so a future that holds `&self` cannot move between threads"
            )]
            trait __StarlingsSync {}
            #[diagnostic::do_not_recommend]
            impl<T: ::core::marker::Sync> __StarlingsSync for T {}

            type __StarlingsState = #ty;
            struct __StarlingsCheck where #(#bounds),*;
        };
    })
}
