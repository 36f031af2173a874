//! Generates the code for the impl of an interface.
//!
//! The handlers become inherent methods, exactly as written, and the functions of the trait call them. The compiler therefore
//! refuses two handlers of one actor that have the same name.

use proc_macro2::{Span, TokenStream};
use quote::{quote, quote_spanned};
use syn::spanned::Spanned;
use syn::{Ident, Path};

use super::calling::{context, invoke_on, note_change, outcome_of};
use super::interface::name_hash;
use crate::parse::{Function, Handler, Implementation};

pub(crate) fn implementation(written: &Implementation) -> TokenStream {
    let Implementation { options, interface, block, handlers } = written;
    let (rt, ty) = (&options.runtime, &block.self_ty);
    let (generics, _, bounds) = block.generics.split_for_impl();

    let (mut functions, mut deferring, mut guarded, mut guards) =
        (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for Handler { function, guard } in handlers {
        let hash = name_hash(&function.ident);
        let declared = quote_spanned!(function.span()=> <dyn #interface as #rt::generated::interfaces::Declares<#hash>>);
        functions.push(trait_function(written, function, &declared));
        if function.defers_reply() {
            deferring.push(quote!(#declared::INDEX));
        }
        if let Some(guard) = guard {
            guarded.push(quote!(#declared::INDEX));
            guards.push(guard);
        }
    }
    let is_sync = handlers.iter().all(|handler| !handler.function.is_async);
    let are_plain = is_sync && deferring.is_empty() && guarded.is_empty();

    quote! {
        #[allow(
            clippy::unused_self, clippy::unused_async, clippy::needless_pass_by_value, clippy::unnecessary_wraps,
            clippy::too_many_arguments, clippy::wrong_self_convention, clippy::missing_const_for_fn,
            clippy::needless_pass_by_ref_mut, clippy::same_name_method,
            reason = "the trait prescribes these methods"
        )]
        #block

        #[automatically_derived]
        #[allow(unused_imports, unused_variables, unused_qualifications, clippy::all, clippy::pedantic, reason = "not every method takes everything")]
        impl #generics #interface for #ty #bounds {
            #(#functions)*
        }

        #[automatically_derived]
        #[allow(unused_qualifications, reason = "the paths are generated")]
        impl #generics #rt::generated::interfaces::Handles<dyn #interface> for #ty #bounds {
            const DEFERRING: &'static [usize] = &[#(#deferring),*];
            const ARE_PLAIN: bool = #are_plain;
            const GUARDED: &'static [usize] = &[#(#guarded),*];

            fn passes_guard(&self, __starlings_method: usize) -> bool {
                #(if __starlings_method == #guarded { return Self::#guards(self); })*
                true
            }
        }
    }
}

/// Generates the function of the trait that calls a handler.
fn trait_function(
    written: &Implementation,
    function: &Function,
    declared: &TokenStream,
) -> TokenStream {
    let (rt, cx, name) = (&written.options.runtime, context(), &function.ident);
    let parameters = function.arguments().map(|(name, ty)| quote!(#name: #ty));
    let call = invoke_on(&quote!(__starlings_actor), function);
    let outcome = outcome_of(&call, &quote!(#rt::Outcome::outcome), rt, function);

    let body = if let Some(item) = function.item() {
        let finish =
            if function.borrows_items() { quote!(__starlings_items.finish();) } else { quote!() };
        quote! {
            let __starlings_stream: #rt::generated::interfaces::StreamReply<#item> = __starlings_responder;
            let mut __starlings_reply = __starlings_stream.reply;
            #cx.defer(&mut __starlings_reply);
            let (__starlings_items, __starlings_open) = #rt::generated::open_stream(#cx, __starlings_reply, __starlings_stream.encode);
            let __starlings_outcome = #outcome;
            #finish
            __starlings_open.finish(__starlings_outcome);
            ::core::result::Result::Ok(())
        }
    } else if function.defers_reply() {
        quote! {
            let mut __starlings_reply = __starlings_responder;
            #cx.defer(&mut __starlings_reply);
            #outcome
        }
    } else {
        respond(rt, function, &call)
    };
    let note_change = note_change(rt, function);
    quote! {
        #[inline]
        async fn #name(
            __starlings_actor: &mut Self,
            #(#parameters,)*
            __starlings_responder: #declared::Responder,
            #cx: &mut #rt::Cx<Self>,
        ) -> #rt::Result<()> {
            #note_change
            #body
        }
    }
}

/// Generates the call of a handler that returns its answer, or the outcome of a cast.
fn respond(rt: &Path, function: &Function, call: &TokenStream) -> TokenStream {
    let (cx, may_change) = (context(), function.may_change);
    // Use the span of the return type, so that type errors point at it.
    let value =
        Ident::new("__starlings_value", Span::mixed_site().located_at(function.output.span()));
    let converted = outcome_of(&quote!(#value), &quote!(::core::convert::identity), rt, function);
    let run = quote!(let #value = #call;);
    let (awaited, in_turn) = if function.is_async { (run, quote!()) } else { (quote!(), run) };
    quote! {
        use #rt::generated::returned::PlainReply as _;
        #awaited
        #rt::generated::interfaces::Respond::respond(
            __starlings_responder,
            __starlings_actor,
            #cx,
            |__starlings_actor, #cx| { #in_turn #value },
            #may_change,
            |#value| #rt::generated::returned::Replied(#value).is_error_reply(),
            |#value| #converted,
        )
    }
}
