//! Parses the attributes that mark a method as a handler (`#[cast]`, `#[call]` or `#[info]`), and `#[local]`.

use syn::parse::{Parse, ParseStream};
use syn::spanned::Spanned;
use syn::{Attribute, Error, Ident, ImplItemFn, Meta, Result, Token};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Mark {
    Cast,
    Call,
    Info,
}

/// The options in `#[call(stream, when = is_open)]`.
#[derive(Default)]
pub(super) struct MarkOptions {
    pub(super) guard: Option<Ident>,
    pub(super) stream: Option<Ident>,
}

impl Parse for MarkOptions {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        let help = "the options of #[cast] and #[call] are a guard, as in #[cast(when = is_open)] \
                    with fn is_open(&self) -> bool, and #[call(stream)]";
        let ident = || input.parse::<Ident>().map_err(|e| Error::new(e.span(), help));
        let mut options = Self::default();
        loop {
            match ident()? {
                option if option == "stream" => options.stream = Some(option),
                option if option == "when" => {
                    input.parse::<Token![=]>()?;
                    options.guard = Some(ident()?);
                }
                option => return Err(Error::new(option.span(), help)),
            }
            if input.parse::<Option<Token![,]>>()?.is_none() || input.is_empty() {
                return Ok(options);
            }
        }
    }
}

pub(super) fn take_mark(item: &mut ImplItemFn) -> Result<Option<(Mark, MarkOptions)>> {
    let mut marks = Vec::new();
    item.attrs.retain(|attribute| {
        let path = attribute.path();
        let found = [("cast", Mark::Cast), ("call", Mark::Call), ("info", Mark::Info)]
            .into_iter()
            .find_map(|(word, mark)| path.is_ident(word).then_some(mark));
        marks.extend(found.map(|mark| (mark, attribute.clone())));
        found.is_none()
    });
    let mut marks = marks.into_iter();
    let Some((mark, attribute)) = marks.next() else {
        return Ok(None);
    };
    if let Some((_, second)) = marks.next() {
        let help = "a method must have only one of #[cast], #[call] and #[info]";
        return Err(Error::new(second.span(), help));
    }
    let options = match &attribute.meta {
        Meta::Path(_) => MarkOptions::default(),
        Meta::List(_) | Meta::NameValue(_) => attribute.parse_args()?,
    };
    if let Some(stream) = options.stream.as_ref().filter(|_| mark != Mark::Call) {
        return Err(Error::new(stream.span(), "only a call can stream: write #[call(stream)]"));
    }
    Ok(Some((mark, options)))
}

/// Removes `#[local]` from the attributes of a method or a parameter, and returns it.
pub(crate) fn take_local(attrs: &mut Vec<Attribute>) -> Option<Attribute> {
    attrs.extract_if(.., |attribute| attribute.path().is_ident("local")).last()
}
