//! The steps of ../../drivers.js with the crate `scylla`, which has only version 4 of the protocol.
use openssl::ssl::{SslContextBuilder, SslMethod, SslVerifyMode};
use scylla::client::{session::Session, session_builder::SessionBuilder, Compression};
use scylla::statement::prepared::PreparedStatement;
use std::{env, io, time::Duration};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

struct Keys {
    session: Session,
    insert: PreparedStatement,
    select: PreparedStatement,
}

impl Keys {
    async fn connect(keyspace: &str, compression: Option<Compression>) -> Result<Keys> {
        let arguments: Vec<String> = env::args().collect();
        let mut tls = SslContextBuilder::new(SslMethod::tls())?;
        tls.set_ca_file(&arguments[2])?;
        tls.set_verify(SslVerifyMode::PEER);
        let session = SessionBuilder::new()
            .known_node(format!("127.0.0.1:{}", arguments[1]))
            .user("app", env::var("PASSWORD")?)
            .tls_context(Some(tls.build()))
            .connection_timeout(Duration::from_secs(60))
            .compression(compression)
            .use_keyspace(keyspace, false)
            .build()
            .await?;
        let mut insert = session.prepare("INSERT INTO keys (key, value) VALUES (?, ?)").await?;
        let mut select = session.prepare("SELECT value FROM keys WHERE key = ?").await?;
        insert.set_is_idempotent(true);
        select.set_is_idempotent(true);
        Ok(Keys { session, insert, select })
    }

    /// Writes a value and reads it. Returns the address of the node that has served the write.
    async fn write(&self, key: i32, value: &str) -> Result<String> {
        let written = self.session.execute_unpaged(&self.insert, (key, value)).await?;
        let rows = self.session.execute_unpaged(&self.select, (key,)).await?.into_rows_result()?;
        assert!(rows.single_row::<(&str,)>()?.0 == value, "key {key} has another value");
        Ok(written.request_coordinator().connection_address().ip().to_string())
    }
}

fn end_step(what: &str) -> Result<()> {
    println!("passed: {what}\nwaiting");
    io::stdin().read_line(&mut String::new())?;
    Ok(())
}

#[tokio::main]
async fn main() -> Result<()> {
    let values = std::fs::read_to_string("values.txt")?;
    for compression in [None, Some(Compression::Lz4), Some(Compression::Snappy)] {
        let keys = Keys::connect("safe", compression).await?;
        let name = compression.map_or("none".to_string(), |it| it.to_string());
        let own: Vec<String> = values.lines().map(|line| format!("rust{name}{line}")).collect();
        let writes = own.iter().zip(9000..).map(|(value, key)| keys.write(key, value));
        futures::future::try_join_all(writes).await?;
        println!("passed: version 4, compression {name}");
    }

    let spread = Keys::connect("spread", None).await?;
    let safe = Keys::connect("safe", Some(Compression::Lz4)).await?;
    for key in 0..60 {
        println!("route {key} {}", spread.write(key, "rust").await?);
    }
    let cluster = safe.session.get_cluster_state();
    assert_eq!(cluster.get_keyspace("safe").unwrap().tables["keys"].partition_key, ["key"]);
    end_step("a login with TLS, and metadata")?;

    for key in 5000..5060 {
        safe.write(key, "rust").await?;
    }
    end_step("writes and reads while a node is killed")?;

    while safe.write(5000, "rust").await? != "127.0.0.3" {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    end_step("the restarted node is used again")
}
