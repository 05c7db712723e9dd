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
CREATE TABLE public.triumvir_vote (
    name text NOT NULL COLLATE pg_catalog."C",
    txn uuid NOT NULL,
    phase smallint NOT NULL,
    refused boolean NOT NULL
);
SELECT pg_catalog.lo_create('2660981237');
INSERT INTO public.triumvir_journal VALUES ('postgres', '0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c21', 2, true, ',postgres,mariadb,', '\x0a20746865206170706c69636174696f6e2068617320766f746564206174000003ea4801', '\x0a160a075f30303130303210de051a08706f737467726573108aba9982c2ffcc9d6b', '\x0936bf1515b11d228f113c2bc28647ba3d332809');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x686f6c646572', '\x3132372e302e31332e323a35343439392038396135633433616538633663393130');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_replicas', '\x', '\x0112130801120f3132372e302e31332e313a3734303112130802120f3132372e302e31332e323a3734303112130803120f3132372e302e31332e333a373430311a0f3132372e302e31332e323a373430311a0f3132372e302e31332e313a373430311a0f3132372e302e31332e333a37343031');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x636c7573746572', '\x746573746b6974');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x6964', '\x0d4aa35aca56a71b1d4541dcbe54e0f0');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x01000000', '\x0308011208706f7374677265731a103132372e302e31332e323a3534343939200132103132372e302e31332e313a333931393332103132372e302e31332e323a353434393932103132372e302e31332e333a3437313431');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_marks', '\x696e6361726e6174696f6e', '\x0901000000000000000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_marks', '\x6e616d652d73696e6365', '\x09351743dfa20100000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_marks', '\x7061727469636970616e74', '\x0901000000000000000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x6e756d626572', '\x0000000000000001');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x7365656e', '\x');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x706c616365', '\x373732363832363734333635303437353237342f35');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x73696e6365', '\x31373939303432303435373633');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x02000000', '\x03080212076d6172696164621a103132372e302e31332e323a3537383733200132103132372e302e31332e313a353239323932103132372e302e31332e323a353738373332103132372e302e31332e333a3439313735');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'postgres_complete', '\x', '\x020a5d4620fc333b6b000000008d1743dfa2010000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x666f726d6174', '\x32');
INSERT INTO public.triumvir_vote VALUES ('postgres', '0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c21', 1, false);
INSERT INTO public.triumvir_vote VALUES ('postgres', '0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c21', 2, false);
INSERT INTO public.triumvir_vote VALUES ('postgres', '0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c23', 2, false);
BEGIN;
SELECT pg_catalog.lo_open('2660981237', 131072);
SELECT pg_catalog.lowrite(0, '\x747269756d7669722f706f7374677265732f203030303030303031373939303432303435373439203030303030303030303030303030303030303030203030303030303030303030303030303030303030');
SELECT pg_catalog.lo_close(0);
COMMIT;
ALTER TABLE ONLY public.triumvir_journal
    ADD CONSTRAINT triumvir_journal_pkey PRIMARY KEY (name, txn);
ALTER TABLE ONLY public.triumvir_participant
    ADD CONSTRAINT triumvir_participant_pkey PRIMARY KEY (name, part, key);
ALTER TABLE ONLY public.triumvir_vote
    ADD CONSTRAINT triumvir_vote_pkey PRIMARY KEY (name, txn, phase);
CREATE INDEX triumvir_journal_ended ON public.triumvir_journal USING btree (name, ended);
GRANT SELECT ON LARGE OBJECT 2660981237 TO PUBLIC;
