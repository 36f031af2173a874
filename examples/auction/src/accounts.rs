//! Accounts and their bearer tokens, in two replicated tables.

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use starlings::prelude::*;

use crate::error::{Error, check_text};

/// The accounts by name.
pub const ACCOUNTS: &str = "accounts";
/// The names by the hashes of their tokens, so that reading the table does not reveal a token.
pub const TOKENS: &str = "tokens";
/// Every node holds all rows in memory.
const ACCOUNTS_MAX: usize = 100_000;

#[derive(Debug, Serialize, Deserialize)]
pub struct Account {
    pub email: String,
}

#[derive(Clone)]
pub struct Accounts {
    node: Node,
    accounts: Table<String, Account>,
    tokens: Table<Vec<u8>, String>,
}

impl Accounts {
    pub async fn open(node: &Node) -> Result<Self, TableError> {
        let (accounts, tokens) = (node.open_table(ACCOUNTS).await?, node.open_table(TOKENS).await?);
        Ok(Self { node: node.clone(), accounts, tokens })
    }

    /// Creates an account, and returns its token.
    pub async fn sign_up(&self, name: String, email: String) -> Result<String, Error> {
        check_text("a name", &name, 40)?;
        check_text("an email address", &email, 254)?;
        if self.accounts.snapshot()?.stats().rows >= ACCOUNTS_MAX {
            return Err(Error::Full("accounts"));
        }
        let (account, token) = (Account { email }, format!("{:032x}", rand::random::<u128>()));
        let tables = self.node.tables();
        let signing_up = tables.try_transaction(|tx| {
            if tx.get(&self.accounts, &name)?.is_some() {
                return Err(Error::NameTaken);
            }
            tx.put(&self.accounts, &name, &account)?;
            Ok(tx.put(&self.tokens, &hash(&token), &name)?)
        });
        signing_up.await?;
        Ok(token)
    }

    /// Returns the name of the account that has this token.
    pub async fn name(&self, token: &str) -> Result<String, Error> {
        match self.tokens.get(&hash(token))? {
            Some(name) => Ok(name),
            // The account may be so new that this node's replica lacks it.
            None => self.tokens.fetch(&hash(token)).await?.ok_or(Error::NotSignedUp),
        }
    }

    pub async fn email(&self, name: &str) -> Result<String, Error> {
        Ok(self.accounts.fetch(name).await?.ok_or(Error::NotSignedUp)?.email)
    }
}

fn hash(token: &str) -> Vec<u8> {
    Sha256::digest(token).to_vec()
}
