//! Refuses mistakes for which the compiler's own errors would not name the remedy.

use quote::ToTokens as _;
use syn::spanned::Spanned;
use syn::{Attribute, Error, FnArg, ImplItemFn, Result, Type};

use super::{Kind, Mark, Method, take_local, type_argument};

/// Checks where `#[local]` stands, and removes it from the parameters. `local` is the attribute of the method itself.
pub(super) fn check_local(
    local: Option<&Attribute>,
    mark: Option<Mark>,
    item: &mut ImplItemFn,
) -> Result<()> {
    let help = "#[local] must be placed on a #[cast] or #[call] method, or on a parameter of init";
    let is_init = mark.is_none() && item.sig.ident == "init";
    let mut misplaced = local.filter(|_| !matches!(mark, Some(Mark::Cast | Mark::Call))).cloned();
    for input in &mut item.sig.inputs {
        if let FnArg::Typed(typed) = input {
            misplaced = misplaced.or_else(|| take_local(&mut typed.attrs).filter(|_| !is_init));
        }
    }
    misplaced.map_or(Ok(()), |attribute| Err(Error::new_spanned(attribute, help)))
}

/// Refuses `cx: Cx<Self>`.
pub(super) fn check_context(item: &ImplItemFn, actor: &Type) -> Result<()> {
    let is_actor =
        |ty: &Type| ty.to_token_stream().to_string() == actor.to_token_stream().to_string();
    for input in &item.sig.inputs {
        if let FnArg::Typed(typed) = input
            && type_argument(&typed.ty, "Cx").is_some_and(is_actor)
        {
            let help = "a method must borrow its context: write cx: &mut Cx<Self>";
            return Err(Error::new(typed.ty.span(), help));
        }
    }
    Ok(())
}

/// Refuses the usual error types that cannot be serialized, in the reply of a method that other nodes can call.
pub(super) fn check_reply(method: &Method) -> Result<()> {
    let Kind::Call(reply) = &method.kind else { return Ok(()) };
    let text = reply.to_token_stream().to_string().replace(' ', "");
    let errors = [
        "anyhow::Result<",
        "anyhow::Error",
        "eyre::Result<",
        "eyre::Report",
        "Box<dynError",
        "Box<dynstd::error::Error",
    ];
    if !errors.iter().any(|error| text.contains(error)) {
        return Ok(());
    }
    let help = "this error type cannot be sent to other nodes: reply with Result<T, String> and \
                .map_err(|error| format!(\"{error:#}\")), or with an error type that has serde's derives; if \
                the method is called only from the actor's own node, mark it #[local]";
    Err(Error::new_spanned(reply, help))
}
