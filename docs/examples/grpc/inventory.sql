CREATE TABLE IF NOT EXISTS stock (item text PRIMARY KEY, available integer NOT NULL CHECK (available >= 0));

-- A row stays after its transaction has ended, so that a late Prepare reserves nothing.
CREATE TABLE IF NOT EXISTS reservations (
    -- The transaction and the participant.
    txn text PRIMARY KEY,
    state text NOT NULL CHECK (state IN ('reserved', 'sold', 'released')),
    for_order text,
    item text,
    quantity integer
);
