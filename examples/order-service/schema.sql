CREATE TABLE orders (
    id text PRIMARY KEY,
    customer text NOT NULL,
    cents bigint NOT NULL,
    -- The partition and offset of the order's first record.
    inserted_by text NOT NULL
);
