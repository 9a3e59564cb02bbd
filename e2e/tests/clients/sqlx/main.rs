//! sqlx against the node at DATABASE_URL.

use sqlx::{Executor as _, PgPool, SqlSafeStr as _, query, query_as};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let db = PgPool::connect(&std::env::var("DATABASE_URL")?).await?;
    let mut txn = db.begin().await?;
    let insert = query("INSERT INTO item (id, tags) VALUES ($1, $2)").bind(1).bind(["a"]);
    insert.execute(&mut *txn).await?;
    query("UPDATE item SET name = $1").bind("b").execute(&mut *txn).await?;
    txn.commit().await?;
    let select = "SELECT id, name, tags FROM item";
    let row: (i64, String, Vec<String>) = query_as(select).fetch_one(&db).await?;
    assert_eq!(row, (1, "b".to_owned(), vec!["a".to_owned()]));
    // The request that sqlx's macros send at compile time.
    let described = db.describe(select.into_sql_str()).await?;
    assert_eq!((described.nullable(0), described.nullable(1)), (Some(false), Some(true)));
    assert_eq!(query("DELETE FROM item").execute(&db).await?.rows_affected(), 1);
    Ok(())
}
