//! An inventory that participates in transactions. It needs no library of Triumvir, only the generated code.

use sqlx::{PgPool, query, query_scalar};
use tonic::{Request, Response, Status};

mod v1 {
    tonic::include_proto!("triumvir.participant.v1");
}
use v1::participant_server::{Participant, ParticipantServer};
use v1::prepare_response::Vote;

const RESERVE: &str =
    "INSERT INTO reservations VALUES ($1, 'reserved', $2, $3, $4) ON CONFLICT DO NOTHING";
const TAKE: &str =
    "UPDATE stock SET available = available - $1 WHERE item = $2 AND available >= $1";
const END: &str = "UPDATE reservations SET state = $1 WHERE txn = $2 AND state IN ('reserved', $1)";
const STATE: &str = "SELECT state FROM reservations WHERE txn = $1";
const REMEMBER: &str = "INSERT INTO reservations VALUES ($1, 'released') ON CONFLICT DO NOTHING";
const RELEASE: &str = "
    WITH released AS (
        UPDATE reservations SET state = 'released' WHERE txn = $1 AND state = 'reserved' RETURNING item, quantity)
    UPDATE stock SET available = available + quantity FROM released WHERE stock.item = released.item";

#[derive(serde::Deserialize)]
struct Wanted {
    order: String,
    item: String,
    quantity: i32,
}

struct Inventory(PgPool);

impl Inventory {
    async fn reserve(&self, txn: &str, wanted: &Wanted) -> sqlx::Result<Vote> {
        let Wanted {
            order,
            item,
            quantity,
        } = wanted;
        let mut local = self.0.begin().await?;
        // A copy of this call waits at this row, and then gets the same vote.
        let reserve = query(RESERVE)
            .bind(txn)
            .bind(order)
            .bind(item)
            .bind(quantity);
        if reserve.execute(&mut *local).await?.rows_affected() == 1 {
            let take = query(TAKE).bind(quantity).bind(item);
            if take.execute(&mut *local).await?.rows_affected() == 0 {
                query(END)
                    .bind("released")
                    .bind(txn)
                    .execute(&mut *local)
                    .await?;
            }
        }
        let state: String = query_scalar(STATE).bind(txn).fetch_one(&mut *local).await?;
        local.commit().await?;
        Ok(match &*state {
            "released" => Vote::No(v1::No {
                word: "sold-out".to_owned(),
                text: format!("cannot reserve {quantity} of {item}"),
                retryable: false,
            }),
            _ => Vote::Yes(v1::Yes::default()),
        })
    }
}

#[tonic::async_trait]
impl Participant for Inventory {
    async fn prepare(
        &self,
        call: Request<v1::PrepareRequest>,
    ) -> Result<Response<v1::PrepareResponse>, Status> {
        let call = call.into_inner();
        let wanted = serde_json::from_str::<Wanted>(&call.request).ok();
        let Some(wanted) = wanted.filter(|wanted| wanted.quantity > 0) else {
            return Err(Status::invalid_argument(
                "order, item and a positive quantity are needed",
            ));
        };
        let vote = self
            .reserve(&key(&call.transaction, &call.participant), &wanted)
            .await
            .map_err(internal)?;
        Ok(Response::new(v1::PrepareResponse { vote: Some(vote) }))
    }

    async fn commit(
        &self,
        call: Request<v1::CommitRequest>,
    ) -> Result<Response<v1::CommitResponse>, Status> {
        let call = call.into_inner();
        let sell = query(END)
            .bind("sold")
            .bind(key(&call.transaction, &call.participant));
        match sell
            .execute(&self.0)
            .await
            .map_err(internal)?
            .rows_affected()
        {
            0 => Err(Status::data_loss("the reservation is lost")),
            _ => Ok(Response::new(v1::CommitResponse {})),
        }
    }

    async fn abort(
        &self,
        call: Request<v1::AbortRequest>,
    ) -> Result<Response<v1::AbortResponse>, Status> {
        let call = call.into_inner();
        for statement in [REMEMBER, RELEASE] {
            let statement = query(statement).bind(key(&call.transaction, &call.participant));
            statement.execute(&self.0).await.map_err(internal)?;
        }
        Ok(Response::new(v1::AbortResponse {}))
    }
}

/// Identifies a reservation.
fn key(transaction: &str, participant: &str) -> String {
    format!("{transaction}/{participant}")
}

fn internal(error: sqlx::Error) -> Status {
    Status::internal(error.to_string())
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let pool = PgPool::connect(&std::env::var("INVENTORY_URL")?).await?;
    let address = std::env::var("INVENTORY_ADDRESS")?.parse()?;
    let service = ParticipantServer::new(Inventory(pool));
    Ok(tonic::transport::Server::builder()
        .serve(address, service)
        .await?)
}
