//! Generates calls to the user's functions.

use proc_macro2::{Span, TokenStream};
use quote::{ToTokens as _, quote, quote_spanned};
use syn::spanned::Spanned;
use syn::{Ident, Path};

use crate::function::hygienic_ident;
use crate::parse::{Function, Param};

/// Returns the variable that holds the context. It is hygienic, so a user's argument named `cx` does not shadow it.
pub(super) fn context() -> Ident {
    hygienic_ident("cx")
}

/// Generates the statement that precedes the handler of a cast or a call, if that may change the actor's state.
pub(super) fn note_change(rt: &Path, function: &Function) -> Option<TokenStream> {
    let cx = context();
    function.may_change.then(|| quote!(#rt::generated::note_changing_message(#cx);))
}

/// Generates the call of a function whose error, of any type, makes the actor exit. The converted return value is
/// passed to `take`.
pub(super) fn outcome(take: &TokenStream, rt: &Path, function: &Function) -> TokenStream {
    outcome_of(&invoke(function), take, rt, function)
}

/// Like [`outcome`], for any expression `call` that has the function's return value.
pub(super) fn outcome_of(
    call: &TokenStream,
    take: &TokenStream,
    rt: &Path,
    function: &Function,
) -> TokenStream {
    // Use the span of the return type, so that type errors point at it.
    let at = Span::mixed_site().located_at(function.output.span());
    let returned = Ident::new("__starlings_returned", at);
    let kind = Ident::new("__starlings_kind", at);
    let taken = quote_spanned!(at=> #kind.take(#returned));
    quote! {
        {
            use #rt::generated::returned::{HasCauses as _, HasNone as _, HasReason as _, HasText as _};
            let #returned = #call;
            let #kind = (&&&&#rt::generated::returned::Returned(&#returned)).how_returned();
            #take(#taken)
        }
    }
}

/// Generates the call of a user's function, with the arguments in their declared order. The function is called by path,
/// so that it is never mistaken for a method of the `Actor` trait with the same name.
pub(super) fn invoke(function: &Function) -> TokenStream {
    invoke_on(&quote!(self), function)
}

/// Like [`invoke`], where the actor is not `self`.
pub(super) fn invoke_on(actor: &TokenStream, function: &Function) -> TokenStream {
    let name = &function.ident;
    let receiver = function.takes_self.then(|| actor.clone());
    let args = function.params.iter().map(|param| match param {
        Param::Context => context().into_token_stream(),
        Param::Reply(_) => quote!(__starlings_reply),
        Param::Items { is_borrowed: true, .. } => quote!(&__starlings_items),
        Param::Items { is_borrowed: false, .. } => quote!(__starlings_items),
        Param::Argument(argument) | Param::Local(argument) => argument.binding.to_token_stream(),
    });
    let args = receiver.into_iter().chain(args);
    let call = quote!(Self::#name(#(#args),*));
    if function.is_async { quote!(#call.await) } else { call }
}
