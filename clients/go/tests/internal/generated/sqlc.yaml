version: "2"
sql:
  - engine: postgresql
    schema: sql/schema.sql
    queries: sql/postgres.sql
    gen:
      go: { out: sqlcpostgres, emit_prepared_queries: true, omit_unused_structs: true }
  - engine: mysql
    schema: sql/schema.sql
    queries: sql/mysql.sql
    gen:
      go: { out: sqlcmysql, emit_prepared_queries: true, omit_unused_structs: true }
  - engine: postgresql
    schema: sql/schema.sql
    queries: [sql/postgres.sql, sql/pgx.sql]
    gen:
      go: { out: sqlcpgx, sql_package: pgx/v5, omit_unused_structs: true }
