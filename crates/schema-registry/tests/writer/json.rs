//! The validation of JSON.

use schema_registry::{Client, ErrorKind, Writer};
use serde_json::{Value, json};

use crate::in_memory;
use crate::samples::{CUSTOMER_JSON, ORDER_JSON};

async fn writer(client: &Client) -> Writer<Value> {
    let customer = client.writer("customer").register();
    customer.json::<Value>(CUSTOMER_JSON).await.unwrap();
    let writer = client.writer("s").reference("customer.json", "customer", 1);
    writer.register().json(ORDER_JSON).await.unwrap()
}

#[tokio::test]
async fn a_valid_value_follows_the_id_as_text() {
    let client = in_memory();
    let order = json!({"customer": {"name": "Zoë"}});
    let bytes = writer(&client).await.encode(&order).unwrap();
    assert_eq!(bytes, format!("\0\0\0\0\x02{order}"));
    let payload = client.payload(&bytes, None).await.unwrap();
    assert_eq!(payload.deserialize::<Value>().unwrap(), order);
}

#[tokio::test]
async fn a_value_that_violates_a_reference_is_an_error_unless_validation_is_off() {
    let order = json!({"customer": {"name": "a secret"}});
    let error = writer(&in_memory()).await.encode(&order).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Malformed);
    let message = error.to_string();
    assert!(message.contains("/customer/name"), "{message}");
    assert!(!message.contains("secret"), "{message}");

    let lenient = Client::in_memory().validate_json(false).build().unwrap();
    writer(&lenient).await.encode(&order).unwrap();
}
