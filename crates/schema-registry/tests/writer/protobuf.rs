//! The message indexes of Protobuf.

use prost::Name;
use schema_registry::{Client, Error, ErrorKind, Writer};

use crate::in_memory;
use crate::samples::{Amount, INVOICE_PROTO, Invoice, MONEY_PROTO, Receipt, line};

async fn writer<M: Name>(client: &Client) -> Result<Writer<M>, Error> {
    let money = client.writer("money").register();
    money.protobuf::<Amount>(MONEY_PROTO).await.unwrap();
    let writer = client.writer("s").reference("money.proto", "money", 1);
    writer.register().protobuf(INVOICE_PROTO).await
}

async fn assert_written<M: Name + Default + PartialEq>(message: M, indexes: &[u8]) {
    let client = in_memory();
    let bytes = writer(&client).await.unwrap().encode(&message).unwrap();
    let frame = [0, 0, 0, 0, 2];
    assert_eq!(bytes, [&frame, indexes, &message.encode_to_vec()].concat());
    let payload = client.payload(&bytes, None).await.unwrap();
    assert!(payload.protobuf::<M>().unwrap() == message);
}

#[tokio::test]
async fn the_indexes_select_the_first_a_later_or_a_nested_message() {
    let lines = vec![line()];
    assert_written(Receipt { id: 7 }, &[0]).await;
    assert_written(Receipt::default(), &[0]).await;
    assert_written(Invoice { lines }, &[2, 2]).await;
    assert_written(line(), &[4, 2, 2]).await;
}

#[tokio::test]
async fn a_message_that_the_file_only_imports_fails_at_the_start() {
    let error = writer::<Amount>(&in_memory()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::UnusableSchema);
    let message = error.to_string();
    assert!(message.contains("no message pay.Amount"), "{message}");
}
