-- name: Copy :copyfrom
insert into t (n) values ($1);

-- name: InsertEach :batchone
insert into t (n) values ($1) returning n;
