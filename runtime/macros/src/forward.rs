//! `#[forward_to]`, which implements an extension trait with the private methods of a type.

use proc_macro2::TokenStream;
use quote::quote;
use syn::{FnArg, ItemTrait, TraitItem, TraitItemConst, TraitItemFn, Type};

pub(crate) fn forward_to(target: TokenStream, item: TokenStream) -> syn::Result<TokenStream> {
    let target: Type = syn::parse2(target)?;
    let declared: ItemTrait = syn::parse2(item)?;
    let items = declared.items.iter().map(forward).collect::<syn::Result<Vec<_>>>()?;

    let name = &declared.ident;
    let (parameters, arguments, bounds) = declared.generics.split_for_impl();
    Ok(quote! {
        #declared

        // `Self::name` prefers the inherent item. If there is none, the method calls itself.
        #[deny(unconditional_recursion)]
        impl #parameters #name #arguments for #target #bounds {
            #(#items)*
        }
    })
}

fn forward(item: &TraitItem) -> syn::Result<TokenStream> {
    if let TraitItem::Const(TraitItemConst { ident, ty, .. }) = item {
        return Ok(quote!(const #ident: #ty = Self::#ident;));
    }
    let TraitItem::Fn(TraitItemFn { attrs, sig, .. }) = item else {
        return Err(syn::Error::new_spanned(item, "this must be a function or a constant"));
    };

    let conditions = attrs.iter().filter(|attribute| attribute.path().is_ident("cfg"));
    let name = &sig.ident;
    let types = sig.generics.type_params().map(|parameter| &parameter.ident);
    let arguments = sig.inputs.iter().map(|input| match input {
        FnArg::Receiver(syn::Receiver { self_token, .. }) => quote!(#self_token),
        FnArg::Typed(syn::PatType { pat, .. }) => quote!(#pat),
    });
    Ok(quote! {
        #(#conditions)*
        #[inline]
        #sig {
            Self::#name::<#(#types),*>(#(#arguments),*)
        }
    })
}
