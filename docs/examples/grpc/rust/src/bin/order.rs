//! Places one order, and prints its number: `order ITEM QUANTITY`.

mod shop {
    tonic::include_proto!("shop");
}
use shop::orders_client::OrdersClient;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let mut arguments = std::env::args().skip(1);
    let (Some(item), Some(quantity)) = (arguments.next(), arguments.next()) else {
        anyhow::bail!("usage: order ITEM QUANTITY");
    };
    let quantity = quantity.parse()?;
    let address = format!("http://{}", std::env::var("ORDERS_ADDRESS")?);
    let mut orders = OrdersClient::connect(address).await?;
    let placed = orders.place(shop::Order { item, quantity }).await?;
    println!("{}", placed.into_inner().number);
    Ok(())
}
