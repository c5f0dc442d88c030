//! kcat's pack strings (`-s`), which print binary integers as text.

use super::{Dialect, append_integer};

/// The layout of a binary key or value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Pack(Vec<Token>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Token {
    LittleEndian,
    BigEndian,
    Integer { size: usize, is_signed: bool },
    Character,
    Space,
    Rest,
    End,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum UnpackError {
    #[error("the pack string of -s needs {needed} more bytes, but {left} remain")]
    TooShort { needed: usize, left: usize },
    #[error("the pack string of -s expects the end, but {left} bytes remain")]
    TooLong { left: usize },
}

impl Pack {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let token = |letter: char| {
            let integer = |size| Token::Integer {
                size,
                is_signed: letter.is_lowercase(),
            };
            Some(match letter {
                '<' => Token::LittleEndian,
                '>' => Token::BigEndian,
                'b' | 'B' => integer(1),
                'h' | 'H' => integer(2),
                'i' | 'I' => integer(4),
                'q' | 'Q' => integer(8),
                'c' => Token::Character,
                ' ' => Token::Space,
                's' => Token::Rest,
                '$' => Token::End,
                _ => return None,
            })
        };
        let tokens: Vec<_> = text.chars().map(token).collect::<Option<_>>()?;
        (!tokens.is_empty()).then_some(Self(tokens))
    }

    pub(crate) fn has_little_endian(&self) -> bool {
        self.0.contains(&Token::LittleEndian)
    }

    pub(super) fn append(
        &self,
        mut rest: &[u8],
        dialect: Dialect,
        output: &mut Vec<u8>,
    ) -> Result<(), UnpackError> {
        let mut is_little_endian = false;
        for token in &self.0 {
            let left = rest.len();
            let mut take = |needed| {
                rest.split_off(..needed)
                    .ok_or(UnpackError::TooShort { needed, left })
            };
            match *token {
                // kcat 1.7.1 accepts `<` but still reads big-endian.
                Token::LittleEndian => is_little_endian = dialect == Dialect::Native,
                Token::BigEndian => is_little_endian = false,
                Token::Integer { size, is_signed } => {
                    let mut bytes = [0; 8];
                    bytes[..size].copy_from_slice(take(size)?);
                    if is_little_endian {
                        bytes[..size].reverse();
                    }
                    let padding = 8 * (bytes.len() - size);
                    if is_signed {
                        append_integer(i64::from_be_bytes(bytes) >> padding, output);
                    } else {
                        append_integer(u64::from_be_bytes(bytes) >> padding, output);
                    }
                }
                Token::Character => output.extend_from_slice(take(1)?),
                Token::Space => output.push(b' '),
                Token::Rest => output.extend_from_slice(dialect.string(take(left)?)),
                Token::End if left > 0 => return Err(UnpackError::TooLong { left }),
                Token::End => {}
            }
        }
        Ok(())
    }
}
