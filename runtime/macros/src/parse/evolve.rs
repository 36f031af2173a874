//! `#[evolve]`: a method that may have more arguments in other versions.

use syn::spanned::Spanned;
use syn::{Error, ImplItemFn, LitInt, Meta, Result};

use super::{Function, Mark};

/// How many arguments every version of a method has; those after them may be missing.
#[derive(Clone, Copy)]
pub(crate) struct Evolves {
    pub(crate) fixed: usize,
}

/// The number in `#[evolve(2)]`, or `None` for `#[evolve]`, and the span of the attribute.
pub(super) type Evolve = (Option<LitInt>, proc_macro2::Span);

/// Removes the attribute from a method.
pub(super) fn take_evolve(item: &mut ImplItemFn) -> Result<Option<Evolve>> {
    let mut found = None;
    item.attrs.retain(|attribute| {
        let is_evolve = attribute.path().is_ident("evolve");
        if is_evolve {
            found = Some(attribute.clone());
        }
        !is_evolve
    });
    let Some(attribute) = found else {
        return Ok(None);
    };
    let help = "expected #[evolve] or #[evolve(N)], where N is the number of arguments that all \
                versions of the method share; without N, all current arguments are shared";
    let fixed = match &attribute.meta {
        Meta::Path(_) => None,
        Meta::List(_) => {
            Some(attribute.parse_args().map_err(|error| Error::new(error.span(), help))?)
        }
        Meta::NameValue(_) => return Err(Error::new(attribute.span(), help)),
    };
    Ok(Some((fixed, attribute.span())))
}

/// Checks that the attribute is on a method that can have it.
pub(super) fn check_evolve(evolve: Option<&Evolve>, mark: Option<Mark>) -> Result<()> {
    match (evolve, mark) {
        (None, _) | (Some(_), Some(Mark::Cast | Mark::Call)) => Ok(()),
        (Some((_, span)), Some(Mark::Info) | None) => {
            Err(Error::new(*span, "#[evolve] must be placed on a #[cast] or #[call] method"))
        }
    }
}

/// Reads the attribute of a method.
pub(super) fn evolves((fixed, span): Evolve, function: &Function) -> Result<Evolves> {
    let arguments = function.arguments().count();
    let fixed = match fixed {
        None => arguments,
        Some(literal) => literal.base10_parse()?,
    };
    if fixed > arguments {
        let help = format!(
            "the number in #[evolve({fixed})] must not exceed the method's number of arguments, which is {arguments}"
        );
        return Err(Error::new(span, help));
    }
    Ok(Evolves { fixed })
}
