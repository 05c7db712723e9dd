-- name: Insert :exec
insert into t (n) values ($1);
