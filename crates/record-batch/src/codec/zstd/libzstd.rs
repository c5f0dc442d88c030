//! zstd through the reference implementation, which is written in C.

use zstd::zstd_safe::{DCtx, get_error_name, get_frame_content_size, zstd_sys::ZSTD_ErrorCode};

use crate::codec::{CodecError, next_capacity};

/// The zstd error code for an output buffer that is too small.
const TOO_SMALL: usize = (ZSTD_ErrorCode::ZSTD_error_dstSize_tooSmall as usize).wrapping_neg();

pub(in crate::codec) struct Zstd {
    context: DCtx<'static>,
}

impl Zstd {
    pub(in crate::codec) fn new() -> Result<Self, CodecError> {
        let context = DCtx::try_create().ok_or("no memory for a zstd context")?;
        Ok(Self { context })
    }

    /// Decompresses all frames of `input`. `guess` is the estimated size of the output.
    ///
    /// One call decompresses directly into `output`. The streaming API would need an extra copy,
    /// and a window as large as the frame declares. If `output` is too small, it is doubled and the
    /// whole input is decoded again.
    pub(in crate::codec) fn decompress(
        &mut self,
        input: &[u8],
        guess: usize,
        cap: usize,
        output: &mut Vec<u8>,
    ) -> Result<(), CodecError> {
        /// A declared size is allocated in advance only up to this multiple of the input.
        const MAX_TRUSTED_RATIO: usize = 64;
        let claimed = match get_frame_content_size(input) {
            Ok(Some(claimed)) => usize::try_from(claimed).unwrap_or(usize::MAX),
            // Without a declared size, only the actual output can exceed the cap.
            _ => guess.min(cap),
        };
        if claimed > cap {
            return Err(CodecError::TooLarge);
        }
        output.clear();
        output.reserve_exact(
            claimed
                .min(input.len().saturating_mul(MAX_TRUSTED_RATIO))
                .min(cap),
        );
        loop {
            match self.context.decompress(output, input) {
                Ok(written) if written > cap => return Err(CodecError::TooLarge),
                Ok(_) => return Ok(()),
                Err(TOO_SMALL) if output.capacity() < cap => {
                    // Free the old buffer first, since its contents are not needed.
                    let capacity = next_capacity(output.capacity(), 0, cap);
                    *output = Vec::new();
                    output.reserve_exact(capacity);
                }
                Err(TOO_SMALL) => return Err(CodecError::TooLarge),
                Err(code) => return Err(CodecError::corrupt(get_error_name(code))),
            }
        }
    }
}
