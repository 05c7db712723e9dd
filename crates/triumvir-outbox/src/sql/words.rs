//! The SQL that differs between the servers.

/// The ids of the transactions that have the lock which an INSERT takes before it draws an id. Null for one that has none yet.
pub(super) const POSTGRES_WRITERS: &str = "\
    with held as materialized (select * from pg_locks) \
    select own.transactionid from held writer left join held own \
        on own.virtualtransaction = writer.virtualtransaction and own.locktype = 'transactionid' and own.mode = 'ExclusiveLock' \
    where writer.locktype = 'relation' and writer.mode = 'RowExclusiveLock' and writer.relation = 'triumvir_outbox'::regclass \
        and writer.database = (select oid from pg_database where datname = current_database())";

/// Has a row if row-level security applies to this role, and its policies do not plainly show everything.
pub(super) const POSTGRES_HIDES: &str = "\
    select 1 from (select bool_or(polpermissive and shows_all) and bool_and(polpermissive or shows_all) as is_open from ( \
        select polpermissive, coalesce(pg_get_expr(polqual, polrelid) = 'true', not polpermissive) as shows_all from pg_policy \
        where polrelid = 'triumvir_outbox'::regclass and polcmd in ('*', 'r') and exists ( \
            select from unnest(polroles) role where case role when 0 then true else pg_has_role(role, 'usage') end) \
    ) own) policies where row_security_active('triumvir_outbox') and is_open is not true";

/// The statement for a policy that shows everything to this role, unless it has been run.
pub(super) const POSTGRES_POLICY: &str = "\
    select format('CREATE POLICY %I ON %s.triumvir_outbox TO %I USING (true)', policy, relnamespace::regnamespace, current_user) \
    from pg_class c, cast('relay_' || current_user as name) policy where c.oid = 'triumvir_outbox'::regclass \
        and not exists (select from pg_policy where polrelid = c.oid and polname = policy)";

/// The quoted names of the tables with journals that this role may read, in any schema.
pub(super) const POSTGRES_JOURNALS: &str = "\
    select oid::regclass::text from pg_class where relname = 'triumvir_participant' and relkind = 'r' and relpersistence <> 't' \
        and has_schema_privilege(relnamespace, 'usage') and has_table_privilege(oid, 'select')";

/// What differs between the servers.
pub(super) struct Words {
    /// The table, for a query by destination and state.
    pub(super) queue: &'static str,
    /// The table as `o`, for a change by ids.
    pub(super) by_id: &'static str,
    pub(super) delete: &'static str,
    /// The part, as text.
    pub(super) part: &'static str,
    /// The column `created` and the present time, in microseconds.
    pub(super) created: &'static str,
    pub(super) now: &'static str,
    /// Around several statements that are one transaction.
    pub(super) together: (&'static str, &'static str),
    /// Around the digits of a text.
    pub(super) text: (&'static str, &'static str),
    /// The columns `not_before` and `sent_at`, in microseconds.
    pub(super) times: &'static str,
    /// The present time as a value of `sent_at`, and around the microseconds that are taken from it.
    pub(super) clock: &'static str,
    pub(super) ago: (&'static str, &'static str),
    /// The table, for a query by `not_before` and by `sent_at`.
    pub(super) by_time: (&'static str, &'static str),
    /// The operator for a regular expression.
    pub(super) matches: &'static str,
    /// The column `error` up to its first `]`, and what rows are grouped by for that.
    pub(super) head: (&'static str, &'static str),
    /// The quoted names of other tables with this name, and whether they may be read.
    pub(super) namesakes: &'static str,
    /// Around a part that is read.
    pub(super) shown: (&'static str, &'static str),
}

pub(super) const POSTGRES_WORDS: Words = Words {
    queue: "triumvir_outbox",
    by_id: "triumvir_outbox o",
    delete: "delete",
    part: "part::text",
    created: "(extract(epoch from least(greatest(created, 'epoch'), '9999-01-01')) * 1000000)::bigint",
    now: "(extract(epoch from clock_timestamp()) * 1000000)::bigint",
    times: "case when not_before is not null \
            then (extract(epoch from least(greatest(not_before, 'epoch'), '9999-01-01')) * 1000000)::bigint end, \
        (extract(epoch from sent_at) * 1000000)::bigint",
    clock: "statement_timestamp()",
    ago: ("interval '", " microseconds'"),
    by_time: ("triumvir_outbox", "triumvir_outbox"),
    matches: "~",
    head: ("split_part(error, ']', 1)", "head"),
    namesakes: "\
        select oid::regclass::text, (has_schema_privilege(relnamespace, 'usage') and has_table_privilege(oid, 'select'))::int \
        from pg_class c where oid <> 'triumvir_outbox'::regclass and relkind = 'r' and relpersistence <> 't' \
            and relname = 'triumvir_outbox' and case when relname = 'triumvir_outbox' then pg_relation_size(oid) > 0 end \
            and not exists (select from pg_class j where j.relnamespace = c.relnamespace and j.relname = 'triumvir_participant')",
    together: ("", ""),
    text: ("convert_from(decode('", "', 'hex'), 'UTF8')"),
    // With the encoding SQL_ASCII, a text can have any bytes, and one that is not UTF-8 would fail the whole query.
    shown: (
        "encode(convert_to(",
        ", case getdatabaseencoding() when 'SQL_ASCII' then 'SQL_ASCII' else 'UTF8' end), 'hex')",
    ),
};

/// A scan of a small table would wait for the rows of open transactions.
pub(super) const MYSQL_WORDS: Words = Words {
    queue: "triumvir_outbox force index (queue)",
    by_id: "triumvir_outbox o force index (primary)",
    delete: "delete o",
    part: "part",
    created: "coalesce(timestampdiff(microsecond, '1970-01-01', created), 0)",
    now: "timestampdiff(microsecond, '1970-01-01', utc_timestamp(6))",
    times: "cast(unix_timestamp(not_before) * 1000000 as signed), timestampdiff(microsecond, '1970-01-01', sent_at)",
    clock: "utc_timestamp(6)",
    ago: ("interval ", " microsecond"),
    by_time: (
        "triumvir_outbox force index (later)",
        "triumvir_outbox force index (sent)",
    ),
    matches: "regexp",
    head: (
        "cast(substring_index(error, ']', 1) as binary)",
        "sha2(head, 224)",
    ),
    namesakes: "\
        select concat('`', replace(table_schema, '`', '``'), '`.triumvir_outbox'), 1 from information_schema.tables \
        where table_name in ('triumvir_outbox', 'triumvir_participant') and table_schema <> database() \
        group by table_schema having max(table_name) = 'triumvir_outbox'",
    together: ("start transaction;", "; commit"),
    text: ("_utf8mb4 X'", "'"),
    shown: ("", ""),
};
