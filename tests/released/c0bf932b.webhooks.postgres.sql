CREATE TABLE public.seen (
    id text
);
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
    not_before timestamp with time zone,
    sent_at timestamp with time zone,
    CONSTRAINT triumvir_outbox_state_check CHECK ((state = ANY (ARRAY['ready'::text, 'bad'::text, 'waiting'::text, 'later'::text, 'sent'::text])))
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
SELECT pg_catalog.lo_create('2660959069');
INSERT INTO public.seen VALUES ('01a2fd89-89c7-723a-bb15-5ae7ca54d6ac/hooks/2');
INSERT INTO public.triumvir_outbox OVERRIDING SYSTEM VALUE VALUES (3, 'hooks', '{"publish":[{"data":"later","key":"later","to":"quick"}]}', '2027-01-10 02:59:39.079625+00', 'later', NULL, '2037-12-31 00:00:00+00', NULL);
INSERT INTO public.triumvir_outbox OVERRIDING SYSTEM VALUE VALUES (1, 'hooks', '{"publish":[{"data":"kept","key":"kept","to":"quick"}]}', '2027-01-10 02:59:39.079139+00', 'sent', '{"to":["quick"],"since":1799549980}', NULL, '2027-01-10 02:59:39.2121+00');
INSERT INTO public.triumvir_outbox OVERRIDING SYSTEM VALUE VALUES (2, 'hooks', '{"publish":[{"data":"postgres","key":"half","to":"quick"},{"data":"postgres","key":"half","to":"slow"}]}', '2027-01-10 02:59:39.07957+00', 'waiting', '{"to":["slow"],"since":1799549980,"confirmed":{"1":1799549979195},"failed":{"slow":{"attempts":3,"answer":"the receiver answered 503 Service Unavailable: \"\""}}}', NULL, NULL);
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_replicas', '\x', '\x0112130801120f3132372e302e31342e313a3734303112130802120f3132372e302e31342e323a3734303112130803120f3132372e302e31342e333a373430311a0f3132372e302e31342e323a373430311a0f3132372e302e31342e313a373430311a0f3132372e302e31342e333a37343031');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x666f726d6174', '\x31');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x636c7573746572', '\x746573746b6974');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x6964', '\x9d7ecc565f9028880674b8d595c4b666');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x01000000', '\x0308011205686f6f6b731a0f3132372e302e31342e343a373430312001');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x02000000', '\x0308021208706f7374677265731a0f3132372e302e31342e323a373430312001320f3132372e302e31342e313a37343031320f3132372e302e31342e323a37343031320f3132372e302e31342e333a37343031');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_marks', '\x696e6361726e6174696f6e', '\x0901000000000000000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_marks', '\x6e616d652d73696e6365', '\x09128189fda20100000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_marks', '\x7061727469636970616e74', '\x0902000000000000000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x706c616365', '\x373732393030383237333435343338333630312f35');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x73696e6365', '\x31373939353439393737303236');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'postgres_complete', '\x', '\x02f1c14d1d13f4426b000000004f8289fda2010000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x03000000', '\x03080312076d6172696164621a0f3132372e302e31342e333a373430312001320f3132372e302e31342e313a37343031320f3132372e302e31342e323a37343031320f3132372e302e31342e333a37343031');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'outbox_claims', '\x686f6f6b73', '\x0a68656c64');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x6e756d626572', '\x0000000000000002');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x7365656e', '\x');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x7265766f636174696f6e73', '\x0000000000000000000000000000000008c092a6ecaf3412070a050a03626f62');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x7265766f636174696f6e735f636c7573746572', '\xa11eeace2ecfb2733e7cc060144fb94d');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x686f6c646572', '\x3132372e302e31342e323a373430312030616231346164306630396134303265');
SELECT pg_catalog.setval('public.triumvir_outbox_id_seq', 3, true);
BEGIN;
SELECT pg_catalog.lo_open('2660959069', 131072);
SELECT pg_catalog.lowrite(0, '\x747269756d7669722f706f7374677265732f203030303030303031373939353439393736383530203030303030303030303030303030303030303030203030303030303030303030303030303030303030');
SELECT pg_catalog.lo_close(0);
COMMIT;
ALTER TABLE ONLY public.triumvir_journal
    ADD CONSTRAINT triumvir_journal_pkey PRIMARY KEY (name, txn);
ALTER TABLE ONLY public.triumvir_outbox
    ADD CONSTRAINT triumvir_outbox_pkey PRIMARY KEY (at, state, id);
ALTER TABLE ONLY public.triumvir_participant
    ADD CONSTRAINT triumvir_participant_pkey PRIMARY KEY (name, part, key);
CREATE INDEX triumvir_journal_ended ON public.triumvir_journal USING btree (name, ended);
CREATE INDEX triumvir_outbox_later ON public.triumvir_outbox USING btree (at, not_before) WHERE (state = 'later'::text);
CREATE INDEX triumvir_outbox_sent ON public.triumvir_outbox USING btree (sent_at) WHERE (state = 'sent'::text);
GRANT SELECT ON LARGE OBJECT 2660959069 TO PUBLIC;
