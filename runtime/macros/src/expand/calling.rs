//! Calls of the user's functions.

use proc_macro2::{Span, TokenStream};
use quote::{ToTokens as _, quote, quote_spanned};
use syn::spanned::Spanned;
use syn::{Ident, Path};

use crate::parse::{Function, Param};

/// The variable that holds the context. An argument of the user's that is named `cx` does not hide it.
pub(super) fn context() -> Ident {
    Ident::new("cx", Span::mixed_site())
}

/// The call of a function whose error ends the actor, whatever it is; `take` is given what it returns.
pub(super) fn outcome(take: &TokenStream, rt: &Path, function: &Function) -> TokenStream {
    // What is wrong with the type is said where it stands.
    let at = Span::mixed_site().located_at(function.output.span());
    let (call, returned, kind) =
        (invoke(function), Ident::new("returned", at), Ident::new("kind", at));
    let taken = quote_spanned!(at=> #kind.take(#returned));
    quote! {
        {
            use #rt::returned::{HasCauses as _, HasNone as _, HasReason as _, HasText as _};
            let #returned = #call;
            let #kind = (&&&&#rt::returned::Returned(&#returned)).how_returned();
            #take(#taken)
        }
    }
}

/// The call of a user's function, with its arguments in its order. By path, so that it is never
/// mistaken for a method of the `Actor` trait with the same name.
pub(super) fn invoke(function: &Function) -> TokenStream {
    let name = &function.ident;
    let receiver = function.takes_self.then(|| quote!(self));
    let args = function.params.iter().map(|param| match param {
        Param::Context => context().into_token_stream(),
        Param::Reply(_) => quote!(reply),
        Param::Argument(ident, _) => quote!(#ident),
    });
    let args = receiver.into_iter().chain(args);
    let call = quote!(Self::#name(#(#args),*));
    if function.is_async { quote!(#call.await) } else { call }
}
