use kafka_protocol::ResponseError;

/// How a member acknowledges a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AcknowledgeType {
    /// The offset holds no record.
    Gap,
    /// The record was processed.
    Accept,
    /// The record is to be redelivered.
    Release,
    /// The record cannot be processed.
    Reject,
    /// The lock is to be restarted (KIP-1222).
    Renew,
    /// A code that the protocol does not define.
    Unknown(i8),
}

/// A range of acknowledged offsets, as sent.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AcknowledgementBatch {
    /// The first offset.
    pub first_offset: i64,
    /// The last offset, inclusive.
    pub last_offset: i64,
    /// One type for the range, or one per offset.
    pub types: Vec<AcknowledgeType>,
}

impl AcknowledgementBatch {
    pub(crate) fn new(first_offset: i64, last_offset: i64, codes: &[i8]) -> Self {
        let types = codes.iter().map(|code| match code {
            0 => AcknowledgeType::Gap,
            1 => AcknowledgeType::Accept,
            2 => AcknowledgeType::Release,
            3 => AcknowledgeType::Reject,
            4 => AcknowledgeType::Renew,
            other => AcknowledgeType::Unknown(*other),
        });
        Self {
            first_offset,
            last_offset,
            types: types.collect(),
        }
    }

    /// The type for an offset; `None` if the batch does not cover it.
    pub fn type_at(&self, offset: i64) -> Option<AcknowledgeType> {
        if !(self.first_offset..=self.last_offset).contains(&offset) {
            return None;
        }
        match self.types[..] {
            [only] => Some(only),
            _ => {
                let index = usize::try_from(offset.abs_diff(self.first_offset)).ok()?;
                self.types.get(index).copied()
            }
        }
    }

    /// Validates one partition's batches. `renews` is the request's `IsRenewAck`.
    pub(crate) fn validate(batches: &[Self], renews: bool) -> Result<(), ResponseError> {
        let mut previous_end = -1;
        for batch in batches {
            let ascends = (previous_end..=batch.last_offset).contains(&batch.first_offset);
            let covered = match batch.types.len() as u64 {
                0 => false,
                1 => true,
                count => count - 1 == batch.last_offset.abs_diff(batch.first_offset),
            };
            let allowed = batch.types.iter().all(|kind| match kind {
                AcknowledgeType::Unknown(_) => false,
                AcknowledgeType::Renew => renews,
                _ => true,
            });
            if !(ascends && covered && allowed) {
                return Err(ResponseError::InvalidRequest);
            }
            previous_end = batch.last_offset;
        }
        Ok(())
    }
}
