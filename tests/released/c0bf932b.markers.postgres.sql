CREATE TABLE public.effects (
    what text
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
CREATE TABLE public.triumvir_participant (
    name text NOT NULL COLLATE pg_catalog."C",
    part text NOT NULL COLLATE pg_catalog."C",
    key bytea NOT NULL,
    value bytea NOT NULL
);
CREATE TABLE public.triumvir_received (
    consumer text NOT NULL COLLATE pg_catalog."C",
    id text NOT NULL COLLATE pg_catalog."C",
    at timestamp with time zone DEFAULT now() NOT NULL
);
CREATE TABLE public.triumvir_step (
    id text NOT NULL COLLATE pg_catalog."C",
    kind text NOT NULL COLLATE pg_catalog."C",
    at_millis bigint NOT NULL,
    saga text NOT NULL,
    step text NOT NULL,
    refused boolean NOT NULL,
    value text NOT NULL
);
SELECT pg_catalog.lo_create('2661017261');
INSERT INTO public.effects VALUES ('message escaped');
INSERT INTO public.effects VALUES ('message long');
INSERT INTO public.effects VALUES ('choice reserve');
INSERT INTO public.effects VALUES ('result reserve');
INSERT INTO public.effects VALUES ('refusal reserve');
INSERT INTO public.effects VALUES ('compensation reserve');
INSERT INTO public.effects VALUES ('choice charge');
INSERT INTO public.effects VALUES ('result charge');
INSERT INTO public.effects VALUES ('compensation release');
INSERT INTO public.triumvir_journal VALUES ('postgres', '01a2fd93-130a-7d8d-995d-26250b8ccc87', 2, true, ',postgres,', '\x0a209b913056ec38640b497bb67b296de936d94f9714b2d898c20eb65c2cc0e59d014801', '\x0a1d0a0e636f6d6d69742d666f6c6c6f777310df051a08706f7374677265731096ced9bfe2d0bda16b', '\x093827e59da0f4cc571195d5bd6c8771fe7f280a');
INSERT INTO public.triumvir_journal VALUES ('postgres', '01a2fd93-1337-797f-88d1-9059806fb129', 3, true, ',postgres,', '\x0a209b913056ec38640b497bb67b296de936d94f9714b2d898c20eb65c2cc0e59d014801', '\x0a1d0a0e636f6d6d69742d666f6c6c6f777310e2051a08706f7374677265731096ced9bfe2d0bda16b', '\x093827e59da0f4cc571195d5bd6c8771fe7f280b');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x686f6c646572', '\x3132372e302e31312e323a35343531372066386132393163613365653234396131');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_replicas', '\x', '\x0112130801120f3132372e302e31312e313a3734303112130802120f3132372e302e31312e323a3734303112130803120f3132372e302e31312e333a373430311a0f3132372e302e31312e323a373430311a0f3132372e302e31312e313a373430311a0f3132372e302e31312e333a37343031');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x666f726d6174', '\x31');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x636c7573746572', '\x746573746b6974');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x6964', '\x2dd4e127aef1c8c32c97d32ebb958763');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x01000000', '\x03080112076d6172696164621a103132372e302e31312e333a3439353637200132103132372e302e31312e313a333535363332103132372e302e31312e323a353738343332103132372e302e31312e333a3439353637');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x02000000', '\x0308021208706f7374677265731a103132372e302e31312e323a3534353137200132103132372e302e31312e313a353030303332103132372e302e31312e323a353435313732103132372e302e31312e333a3439383033');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_marks', '\x696e6361726e6174696f6e', '\x0901000000000000000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_marks', '\x6e616d652d73696e6365', '\x09de0d93fda20100000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_marks', '\x7061727469636970616e74', '\x0902000000000000000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x706c616365', '\x373732393031303936363537373730323637382f35');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x73696e6365', '\x31373939353530363032373930');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'postgres_complete', '\x', '\x021667f62786f6426b000000008e0e93fda2010000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x6e756d626572', '\x0000000000000004');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x7365656e', '\x093827e59da0f4cc571195d5bd6c8771fe7f280b');
INSERT INTO public.triumvir_received VALUES ('packer', 'Order~201~20~c3~a9~7e', '2027-01-10 03:10:04.058004+00');
INSERT INTO public.triumvir_received VALUES ('packer', 'xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx~~0d4e2ca9e9cbced7a7a5380eb29e1a3783b9b6d0db72de36a1051038e1c1fbc7', '2027-01-10 03:10:04.097314+00');
INSERT INTO public.triumvir_step VALUES ('63bb6459-616f-4cff-82b6-d716baaf35e4', 'postgres', 1799550605212, 'postgres/result', 'reserve', false, 'null');
INSERT INTO public.triumvir_step VALUES ('8669dd78-2883-4b81-80cb-03b54830728e', 'postgres', 1799550605242, 'postgres/choice', 'reserve', false, 'null');
INSERT INTO public.triumvir_step VALUES ('66f04da3-311d-440e-8f52-a6aff69517bd', 'postgres', 1799550605283, 'postgres/refusal', 'reserve', false, 'null');
INSERT INTO public.triumvir_step VALUES ('66799090-0e03-44db-9b80-d19496d0698b', 'postgres', 1799550605394, 'postgres/compensation', 'reserve', false, 'null');
INSERT INTO public.triumvir_step VALUES ('12e016e6-d67e-4c88-862c-14a349d35445', 'postgres', 1799550605646, 'postgres/compensation', 'charge', true, 'no money');
INSERT INTO public.triumvir_step VALUES ('afd5c5cc-a515-4523-b8a5-cda57ebb896b', 'postgres', 1799550605807, 'postgres/compensation', 'reserve', false, 'null');
INSERT INTO public.triumvir_step VALUES ('19898e97-9521-41b9-8449-89ea83bf41d8', 'postgres', 1799550605646, 'postgres/result', 'charge', false, '{"receipt":"''é😀\\"}');
INSERT INTO public.triumvir_step VALUES ('0932fe2f-195d-468c-b202-6fdc3e931ab6', 'postgres', 1799550605646, 'postgres/choice', 'charge', false, '>{"result":{"receipt":"''é😀\\"},"goto":"ship"}');
INSERT INTO public.triumvir_step VALUES ('1aad4fa2-6c48-4494-8ff3-16bd9872af70', 'postgres', 1799550605646, 'postgres/refusal', 'charge', true, 'no money');
BEGIN;
SELECT pg_catalog.lo_open('2661017261', 131072);
SELECT pg_catalog.lowrite(0, '\x747269756d7669722f706f7374677265732f203030303030303031373939353530363032373138203030303030303030303030303030303030303030203030303030303030303030303030303030303030');
SELECT pg_catalog.lo_close(0);
COMMIT;
ALTER TABLE ONLY public.triumvir_journal
    ADD CONSTRAINT triumvir_journal_pkey PRIMARY KEY (name, txn);
ALTER TABLE ONLY public.triumvir_participant
    ADD CONSTRAINT triumvir_participant_pkey PRIMARY KEY (name, part, key);
ALTER TABLE ONLY public.triumvir_received
    ADD CONSTRAINT triumvir_received_pkey PRIMARY KEY (consumer, id);
ALTER TABLE ONLY public.triumvir_step
    ADD CONSTRAINT triumvir_step_pkey PRIMARY KEY (id);
CREATE INDEX triumvir_journal_ended ON public.triumvir_journal USING btree (name, ended);
CREATE INDEX triumvir_step_age ON public.triumvir_step USING btree (kind, at_millis);
GRANT SELECT ON LARGE OBJECT 2661017261 TO PUBLIC;
