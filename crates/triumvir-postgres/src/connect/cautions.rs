//! The settings of a server with which the adapter works, but at a risk.

/// One such setting.
pub(crate) struct Caution {
    /// The condition, in SQL.
    pub(crate) when: &'static str,
    pub(crate) why: &'static str,
    /// The parameter that mends it when it is turned on.
    pub(crate) switch: Option<&'static str>,
}

pub(crate) const ALL: [Caution; 5] = [NO_FSYNC, ASYNCHRONOUS, UNTRACKED, READ_ONLY, EXPOSED];

pub(crate) const NO_FSYNC: Caution = Caution {
    when: "current_setting('fsync') = 'off'",
    why: "the server runs with fsync = off, so a crash of its machine loses votes. Turn that setting on",
    switch: Some("fsync"),
};

pub(crate) const ASYNCHRONOUS: Caution = Caution {
    when: "current_setting('synchronous_standby_names') = '' \
        and exists (select from pg_stat_replication where application_name not like 'triumvir/%')",
    why: "the server has standbys but does not wait for them (synchronous_standby_names is empty): a failover can \
        lose prepared transactions after a YES vote",
    switch: None,
};

pub(crate) const UNTRACKED: Caution = Caution {
    when: "not current_setting('track_activities')::bool",
    why: "track_activities is off, so a standby cannot see that the holder hangs: it waits until the server has lost \
        that connection",
    switch: Some("track_activities"),
};

pub(crate) const READ_ONLY: Caution = Caution {
    when: "(select reset_val = 'on' from pg_settings where name = 'default_transaction_read_only')",
    why: "default_transaction_read_only is on",
    switch: None,
};

/// Beside PUBLIC, these are the roles with which Supabase and PostgREST serve requests from the internet.
pub(crate) const EXPOSED: Caution = Caution {
    when: "exists (select from pg_class c, \
            (select 'public'::name union all \
                select rolname from pg_roles where rolname in ('anon', 'authenticated', 'web_anon')) role (name) \
        where c.relname in ('triumvir_outbox', 'triumvir_participant', 'triumvir_journal') and c.relkind in ('r', 'p') \
            and has_schema_privilege(role.name, c.relnamespace, 'usage') \
            and has_table_privilege(role.name, c.oid, 'insert, update, delete') \
            and (not c.relrowsecurity or exists (select from pg_policy \
                where polrelid = c.oid and polpermissive and polcmd <> 'r' \
                    and polroles && array[0, to_regrole(nullif(role.name::text, 'public'))::oid]::oid[])))",
    why: "PUBLIC, or one of the roles anon, authenticated and web_anon, may write triumvir_outbox, triumvir_participant or \
        triumvir_journal, and so can send messages or change votes. Run `REVOKE ALL ON TABLE FROM ROLE` for each, and let a \
        function with SECURITY DEFINER insert rows for such users",
    switch: None,
};
