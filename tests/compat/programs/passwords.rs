//! Passwords that rotate, and the connection strings of `psql`. Nothing connects.

use starlings::store::Store;
use starlings_postgres::Postgres;
use starlings_redis::Redis;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let pg = Postgres::new("host=db port=6432 user=shop dbname=shop password='a secret'")?;
    pg.set_password("a token");
    assert_eq!(pg.name(), "postgres://db:6432/shop");

    let redis = Redis::new("\"redis://cache/2\"")?;
    redis.set_password(String::from("a token"));
    assert_eq!(redis.name(), "redis://cache:6379/2");
    Ok(())
}
