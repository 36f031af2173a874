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
/// Unicode's default-ignorable code points and the blank Braille pattern, with which two names could look the same.
#[rustfmt::skip]
const INVISIBLE: [(u32, u32); 18] = [
    (0xAD, 0xAD), (0x34F, 0x34F), (0x61C, 0x61C), (0x115F, 0x1160), (0x17B4, 0x17B5), (0x180B, 0x180F),
    (0x200B, 0x200F), (0x202A, 0x202E), (0x2060, 0x206F), (0x2800, 0x2800), (0x3164, 0x3164), (0xFE00, 0xFE0F),
    (0xFEFF, 0xFEFF), (0xFFA0, 0xFFA0), (0xFFF0, 0xFFF8), (0x1BCA0, 0x1BCA3), (0x1D173, 0x1D17A), (0xE0000, 0xE0FFF),
];

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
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

    /// Creates an account. The client chooses the token, so that it can repeat a sign-up whose answer was lost.
    pub async fn sign_up(&self, name: String, email: String, token: &str) -> Result<(), Error> {
        check_text("a name", &name, 40)?;
        check_text("an email address", &email, 254)?;
        if name.chars().any(|it| INVISIBLE.iter().any(|(a, b)| (*a..=*b).contains(&it.into()))) {
            return Err(Error::BadName);
        }
        if token.len() < 32 || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(Error::BadToken);
        }
        let (account, tables) = (Account { email }, self.node.tables());
        // Concurrent sign-ups may exceed the limit a little, so that they need not conflict.
        let is_full = self.count()? >= ACCOUNTS_MAX;
        let signing_up = tables.try_transaction(|tx| match tx.get(&self.tokens, &hash(token))? {
            Some(owner) if owner == name => match tx.get(&self.accounts, &name)? {
                Some(earlier) if earlier == account => Ok(()),
                _ => Err(Error::OtherEmail),
            },
            Some(_) => Err(Error::BadToken),
            None if tx.get(&self.accounts, &name)?.is_some() => Err(Error::NameTaken),
            None if is_full => Err(Error::Full("accounts")),
            None => {
                tx.put(&self.accounts, &name, &account)?;
                Ok(tx.put(&self.tokens, &hash(token), &name)?)
            }
        });
        signing_up.await
    }

    pub fn count(&self) -> Result<usize, TableError> {
        Ok(self.accounts.snapshot()?.stats().rows)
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
