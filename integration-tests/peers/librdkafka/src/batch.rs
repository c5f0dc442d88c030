//! Reads up to 10,000 records per call through the C API.

#![expect(unsafe_code, reason = "the crate has no safe wrapper of the batch API")]

use std::ffi::{CStr, CString, c_char};
use std::ptr;

use anyhow::{Result, ensure};
use contract::{Arguments, Meter, Tally};
use rdkafka::bindings as c;
use rdkafka::types::{RDKafkaConfRes, RDKafkaErrorCode, RDKafkaRespErr};

const WAIT_MS: i32 = 1000;
const MOST: usize = 10_000;

pub(crate) fn run(arguments: &Arguments) -> Result<()> {
    let consumer = Consumer::new(arguments)?;
    let mut messages = vec![ptr::null_mut(); MOST];
    for _ in 0..arguments.passes {
        let meter = Meter::begin(arguments)?;
        consumer.assign(&arguments.topic, arguments.partitions)?;
        let mut tally = Tally::default();
        while tally.records() < arguments.records {
            meter.check(&tally)?;
            tally.polled();
            consumer.consume(&mut messages, &mut tally)?;
        }
        meter.end(&crate::client(), &tally)?;
        consumer.assign(&arguments.topic, 0)?;
    }
    Ok(())
}

/// A librdkafka consumer and the queue to which it delivers records.
struct Consumer {
    client: *mut c::rd_kafka_t,
    queue: *mut c::rd_kafka_queue_t,
}

impl Consumer {
    fn new(arguments: &Arguments) -> Result<Self> {
        let mut error = [0; 512];
        let text = |error: &[c_char]| {
            // SAFETY: The buffer starts zeroed, and librdkafka NUL-terminates what it writes there.
            unsafe { CStr::from_ptr(error.as_ptr()) }
                .to_string_lossy()
                .into_owned()
        };
        // SAFETY: The call takes no arguments. We own the configuration until `rd_kafka_new` takes
        // it.
        let config = unsafe { c::rd_kafka_conf_new() };
        for (key, value) in crate::properties(arguments) {
            let (name, value) = (CString::new(key)?, CString::new(value)?);
            // SAFETY: The configuration is live, the strings are NUL-terminated, and the length
            // passed is the buffer's.
            let set = unsafe {
                c::rd_kafka_conf_set(
                    config,
                    name.as_ptr(),
                    value.as_ptr(),
                    error.as_mut_ptr(),
                    error.len(),
                )
            };
            ensure!(
                set == RDKafkaConfRes::RD_KAFKA_CONF_OK,
                "{key}: {}",
                text(&error)
            );
        }
        // SAFETY: The configuration is live, and this call takes ownership of it.
        let client = unsafe {
            c::rd_kafka_new(
                c::rd_kafka_type_t::RD_KAFKA_CONSUMER,
                config,
                error.as_mut_ptr(),
                error.len(),
            )
        };
        ensure!(!client.is_null(), "{}", text(&error));
        // SAFETY: The client is live.
        let queue = unsafe {
            c::rd_kafka_poll_set_consumer(client);
            c::rd_kafka_queue_get_consumer(client)
        };
        Ok(Self { client, queue })
    }

    /// Assigns the first `partitions` partitions, each from its beginning.
    fn assign(&self, topic: &str, partitions: i32) -> Result<()> {
        let topic = CString::new(topic)?;
        // SAFETY: The client and the list are live, and the name is NUL-terminated. librdkafka
        // copies the name and the list.
        let refused = unsafe {
            let list = c::rd_kafka_topic_partition_list_new(partitions);
            for partition in 0..partitions {
                let added = c::rd_kafka_topic_partition_list_add(list, topic.as_ptr(), partition);
                (*added).offset = c::RD_KAFKA_OFFSET_BEGINNING.into();
            }
            let refused = c::rd_kafka_assign(self.client, list);
            c::rd_kafka_topic_partition_list_destroy(list);
            refused
        };
        check(refused)
    }

    fn consume(
        &self,
        messages: &mut [*mut c::rd_kafka_message_t],
        tally: &mut Tally,
    ) -> Result<()> {
        // SAFETY: The queue is live, and the length passed is the slice's.
        let count = unsafe {
            c::rd_kafka_consume_batch_queue(
                self.queue,
                WAIT_MS,
                messages.as_mut_ptr(),
                messages.len(),
            )
        };
        let count = usize::try_from(count)?;
        let mut checked = Ok(());
        for &message in &messages[..count] {
            // SAFETY: The first `count` pointers are messages that we own, and each is destroyed
            // once.
            unsafe {
                let record = &*message;
                match check(record.err) {
                    Ok(()) => tally.add(record.offset, record.key_len, record.len),
                    failed => checked = failed,
                }
                c::rd_kafka_message_destroy(message);
            }
        }
        checked
    }
}

fn check(code: RDKafkaRespErr) -> Result<()> {
    ensure!(
        code == RDKafkaRespErr::RD_KAFKA_RESP_ERR_NO_ERROR,
        "{}",
        RDKafkaErrorCode::from(code)
    );
    Ok(())
}

impl Drop for Consumer {
    fn drop(&mut self) {
        // SAFETY: Both are live and not used afterwards. The queue is destroyed before its client.
        unsafe {
            c::rd_kafka_queue_destroy(self.queue);
            c::rd_kafka_consumer_close(self.client);
            c::rd_kafka_destroy(self.client);
        }
    }
}
