//! The parameters of a statement, encoded so that a task can own them.

use std::error::Error;

use bytes::BytesMut;
use starlings_tables::store::DatabaseError;
use tokio_postgres::types::{IsNull, ToSql, Type, to_sql_checked};

pub(crate) type Parameters<'a> = [(&'a (dyn ToSql + Sync), Type)];

#[derive(Debug)]
pub(crate) struct Encoded {
    bytes: Option<BytesMut>,
    kind: Type,
}

impl Encoded {
    pub(crate) fn new(value: &(dyn ToSql + Sync), kind: &Type) -> Result<Self, DatabaseError> {
        let mut bytes = BytesMut::new();
        let is_null = value
            .to_sql_checked(kind, &mut bytes)
            .map_err(|error| DatabaseError::Misconfigured(error.to_string()))?;
        Ok(Self { bytes: matches!(is_null, IsNull::No).then_some(bytes), kind: kind.clone() })
    }

    pub(crate) fn as_parameter(&self) -> (&(dyn ToSql + Sync), Type) {
        (self, self.kind.clone())
    }
}

impl ToSql for Encoded {
    fn to_sql(
        &self,
        _kind: &Type,
        out: &mut BytesMut,
    ) -> Result<IsNull, Box<dyn Error + Sync + Send>> {
        let Some(bytes) = &self.bytes else { return Ok(IsNull::Yes) };
        out.extend_from_slice(bytes);
        Ok(IsNull::No)
    }

    fn accepts(_kind: &Type) -> bool {
        true
    }

    to_sql_checked!();
}
