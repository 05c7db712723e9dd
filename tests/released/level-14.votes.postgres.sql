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
CREATE TABLE public.triumvir_participant (
    name text NOT NULL COLLATE pg_catalog."C",
    part text NOT NULL COLLATE pg_catalog."C",
    key bytea NOT NULL,
    value bytea NOT NULL
);
SELECT pg_catalog.lo_create('2660979000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x686f6c646572', '\x3132372e302e31332e313a33333832352062323366656439613861363933373766');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x666f726d6174', '\x31');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x636c7573746572', '\x746573746b6974');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x6964', '\x0afc9a35774fc3ad6456b0396a803b7a');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x01000000', '\x0308011208706f7374677265731a103132372e302e31332e313a3333383235200132103132372e302e31332e313a333338323532103132372e302e31332e323a353431373532103132372e302e31332e333a3434383231');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_marks', '\x696e6361726e6174696f6e', '\x0901000000000000000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_marks', '\x6e616d652d73696e6365', '\x098d9be8dfa20100000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_marks', '\x7061727469636970616e74', '\x0901000000000000000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x6e756d626572', '\x0000000000000001');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x7365656e', '\x');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x706c616365', '\x373732363837333332393435323831323031302f35');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x73696e6365', '\x31373939303532383933303737');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x02000000', '\x03080212076d6172696164621a103132372e302e31332e313a3531323237200132103132372e302e31332e313a353132323732103132372e302e31332e323a333834343732103132372e302e31332e333a3433393933');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'postgres_complete', '\x', '\x02ea8679ba5a5e3b6b00000000d19be8dfa2010000');
BEGIN;
SELECT pg_catalog.lo_open('2660979000', 131072);
SELECT pg_catalog.lowrite(0, '\x747269756d7669722f706f7374677265732f203030303030303031373939303532383933303639203030303030303030303030303030303030303030203030303030303030303030303030303030303030');
SELECT pg_catalog.lo_close(0);
COMMIT;
ALTER TABLE ONLY public.triumvir_journal
    ADD CONSTRAINT triumvir_journal_pkey PRIMARY KEY (name, txn);
ALTER TABLE ONLY public.triumvir_participant
    ADD CONSTRAINT triumvir_participant_pkey PRIMARY KEY (name, part, key);
CREATE INDEX triumvir_journal_ended ON public.triumvir_journal USING btree (name, ended);
GRANT SELECT ON LARGE OBJECT 2660979000 TO PUBLIC;
