CREATE TABLE public.triumvir_journal (
    name text NOT NULL COLLATE pg_catalog."C",
    txn uuid NOT NULL,
    ended bigint,
    committed boolean NOT NULL,
    at text NOT NULL,
    branch bytea NOT NULL,
    note bytea NOT NULL,
    seen bytea NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0.02');
CREATE TABLE public.triumvir_outbox (
    id bigint NOT NULL,
    at text NOT NULL COLLATE pg_catalog."C",
    part text NOT NULL,
    created timestamp with time zone DEFAULT clock_timestamp() NOT NULL,
    state text DEFAULT 'ready'::text NOT NULL COLLATE pg_catalog."C",
    error text,
    CONSTRAINT triumvir_outbox_state_check CHECK ((state = ANY (ARRAY['ready'::text, 'bad'::text, 'waiting'::text])))
)
WITH (autovacuum_vacuum_scale_factor='0.02');
ALTER TABLE public.triumvir_outbox ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.triumvir_outbox_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE public.triumvir_participant (
    name text NOT NULL COLLATE pg_catalog."C",
    part text NOT NULL COLLATE pg_catalog."C",
    key bytea NOT NULL,
    value bytea NOT NULL
);
SELECT pg_catalog.lo_create('2660995198');
INSERT INTO public.triumvir_journal VALUES ('postgres', '01a2fd94-3ac1-75f7-95a8-8b5f630ba7c4', 2, false, ',events,postgres,', '\x0a20d574913e3c9da44f3a362af28874e1d8e59630ae44eeca48902e16002212bd7e4802', '\x', '\x09918d1fd1bc0ad53b11bb22a284412cb8362809');
INSERT INTO public.triumvir_journal VALUES ('postgres', '01a2fd94-3b59-7769-bf9d-aeef220ba7c4', 3, true, ',events,postgres,', '\x0a202707f98f54f0ac382bfc468d49a3711d498f84e9a8d4e6dc83e280f8fc3db9384801', '\x', '\x09918d1fd1bc0ad53b11bb22a284412cb836280a');
INSERT INTO public.triumvir_journal VALUES ('postgres', '01a2fd94-4485-738c-828f-d273450ba7c4', NULL, false, ',events,postgres,', '\x0a2058da3153318111fdc1f5416239956047b8cd5fa16c24cb298d479ce2c3c4b7901a02010220012a1001a2fd944485738c828fd273450ba7c432020a00', '\x', '\x09918d1fd1bc0ad53b11bb22a284412cb836280d');
INSERT INTO public.triumvir_outbox OVERRIDING SYSTEM VALUE VALUES (1, 'events', '{"publish":[{"to":"nowhere","key":"b","data":"postgres:bad"}]}', '2027-01-10 03:11:19.698388+00', 'bad', 'message 1: no stream of NATS JetStream stores the subject "nowhere"');
INSERT INTO public.triumvir_outbox OVERRIDING SYSTEM VALUE VALUES (2, 'events', '{"publish":[{"to":"sold","key":"b","data":"postgres:waiting"}]}', '2027-01-10 03:11:19.700437+00', 'waiting', 'it waits for the bad row 1');
INSERT INTO public.triumvir_outbox OVERRIDING SYSTEM VALUE VALUES (4, 'events', '{"publish":[{"to":"sold","key":"a","data":"postgres:first"}]}', '2027-01-10 03:11:22.139206+00', 'ready', NULL);
INSERT INTO public.triumvir_outbox OVERRIDING SYSTEM VALUE VALUES (5, 'events', '{"publish":[{"to":"sold","key":"a","data":"postgres:second"}]}', '2027-01-10 03:11:22.140128+00', 'ready', NULL);
INSERT INTO public.triumvir_outbox OVERRIDING SYSTEM VALUE VALUES (6, 'events', '{"publish":[{"to":"sold","key":"a","data":"postgres:''\u00e9\ud83d\ude00\\"}]}', '2027-01-10 03:11:32.943145+00', 'ready', NULL);
INSERT INTO public.triumvir_outbox OVERRIDING SYSTEM VALUE VALUES (7, 'saga.order', '{"start":{"key":"postgres","input":"postgres"}}', '2027-01-10 03:11:32.948042+00', 'ready', NULL);
INSERT INTO public.triumvir_outbox OVERRIDING SYSTEM VALUE VALUES (8, 'saga.order', '{"signal":{"key":"postgres","name":"paid","value":7,"id":"payment"}}', '2027-01-10 03:11:32.948677+00', 'ready', NULL);
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_replicas', '\x', '\x0112130801120f3132372e302e31302e313a3734303112130802120f3132372e302e31302e323a3734303112130803120f3132372e302e31302e333a373430311a0f3132372e302e31302e313a373430311a0f3132372e302e31302e323a373430311a0f3132372e302e31302e333a37343031');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x666f726d6174', '\x31');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x636c7573746572', '\x746573746b6974');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x6964', '\xf8663ae70514d74a771b767bbae10ebf');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x01000000', '\x03080112066576656e74731a0f3132372e302e31302e343a373430312001');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x02000000', '\x0308021208706f7374677265731a0f3132372e302e31302e363a373430312001320f3132372e302e31302e363a37343031');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_marks', '\x696e6361726e6174696f6e', '\x0901000000000000000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_marks', '\x6e616d652d73696e6365', '\x09693094fda20100000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_marks', '\x7061727469636970616e74', '\x0902000000000000000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x6e756d626572', '\x0000000000000001');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x7365656e', '\x');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x706c616365', '\x373732393031313237313531303736333734312f35');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x73696e6365', '\x31373939353530363737323534');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x03000000', '\x03080312076d6172696164621a0f3132372e302e31302e353a373430312001320f3132372e302e31302e353a37343031');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'postgres_complete', '\x', '\x02dda86327cdf6426b00000000a13194fda2010000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'outbox_claims', '\x736167612e6f72646572', '\x0a68656c64');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'outbox_claims', '\x6576656e7473', '\x0a68656c64');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x686f6c646572', '\x3132372e302e31302e363a373430312065303030363039316136333666616234');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'outbox_batches', '\xc4a70b4573d28f828c73854494fda201', '\x077b226174223a226576656e7473222c2263726561746564223a5b313739393535303638323133393230362c313739393535303638323134303132385d2c22696473223a5b342c355d2c226e6577657374223a313739393535303638323134303132382c227374616765223a22766f746564227d');
SELECT pg_catalog.setval('public.triumvir_outbox_id_seq', 8, true);
BEGIN;
SELECT pg_catalog.lo_open('2660995198', 131072);
SELECT pg_catalog.lowrite(0, '\x747269756d7669722f706f7374677265732f203030303030303031373939353530363737303937203030303030303030303030303030303030303030203030303030303030303030303030303030303030');
SELECT pg_catalog.lo_close(0);
COMMIT;
ALTER TABLE ONLY public.triumvir_journal
    ADD CONSTRAINT triumvir_journal_pkey PRIMARY KEY (name, txn);
ALTER TABLE ONLY public.triumvir_outbox
    ADD CONSTRAINT triumvir_outbox_pkey PRIMARY KEY (at, state, id);
ALTER TABLE ONLY public.triumvir_participant
    ADD CONSTRAINT triumvir_participant_pkey PRIMARY KEY (name, part, key);
CREATE INDEX triumvir_journal_ended ON public.triumvir_journal USING btree (name, ended);
GRANT SELECT ON LARGE OBJECT 2660995198 TO PUBLIC;
