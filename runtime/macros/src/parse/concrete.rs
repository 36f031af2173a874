//! Replaces `Self` in a signature with the actor type, because generated code outside of the block has no `Self`.

use proc_macro2::{Group, Ident, TokenStream, TokenTree};
use quote::ToTokens;
use syn::{ImplItemFn, Result, Type, parse2};

/// Returns the function with a signature that means the same outside of the block.
pub(super) fn concrete(item: &ImplItemFn, ty: &Type) -> Result<ImplItemFn> {
    let mut item = item.clone();
    item.sig = parse2(replace(item.sig.to_token_stream(), &ty.to_token_stream()))?;
    Ok(item)
}

pub(super) fn replace(tokens: TokenStream, ty: &TokenStream) -> TokenStream {
    let replaced = tokens.into_iter().map(|token| match token {
        TokenTree::Ident(ident) if ident == "Self" => ty.clone(),
        TokenTree::Group(group) => {
            let mut inner = Group::new(group.delimiter(), replace(group.stream(), ty));
            inner.set_span(group.span());
            TokenTree::Group(inner).into()
        }
        other => other.into(),
    });
    replaced.collect()
}

/// Undoes [`replace`]. `ty` has the text of each token of the actor type.
pub(super) fn with_self(tokens: TokenStream, ty: &[String]) -> TokenStream {
    let mut done: Vec<TokenTree> = Vec::new();
    for token in tokens {
        let span = token.span();
        done.push(match token {
            TokenTree::Group(group) => {
                let mut inner = Group::new(group.delimiter(), with_self(group.stream(), ty));
                inner.set_span(span);
                inner.into()
            }
            other => other,
        });
        let Some(start) = done.len().checked_sub(ty.len()) else { continue };
        let (before, last) = done.split_at(start);
        let is_in_path = matches!(before, [.., TokenTree::Punct(a), TokenTree::Punct(b)] if a.as_char() == ':' && b.as_char() == ':');
        if !is_in_path && last.iter().map(ToString::to_string).eq(ty.iter().cloned()) {
            done.truncate(start);
            done.push(Ident::new("Self", span).into());
        }
    }
    done.into_iter().collect()
}
