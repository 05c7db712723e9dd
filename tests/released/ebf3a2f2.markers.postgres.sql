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
SELECT pg_catalog.lo_create('2661005631');
INSERT INTO public.effects VALUES ('message escaped');
INSERT INTO public.effects VALUES ('message long');
INSERT INTO public.effects VALUES ('compensation reserve');
INSERT INTO public.effects VALUES ('result reserve');
INSERT INTO public.effects VALUES ('refusal reserve');
INSERT INTO public.effects VALUES ('choice reserve');
INSERT INTO public.effects VALUES ('result charge');
INSERT INTO public.effects VALUES ('choice charge');
INSERT INTO public.effects VALUES ('compensation release');
INSERT INTO public.triumvir_journal VALUES ('postgres', '01a2cf0d-6726-72b4-999c-75eb6acd4d04', 2, true, ',postgres,', '\x0a209b913056ec38640b497bb67b296de936d94f9714b2d898c20eb65c2cc0e59d014801', '\x0a1d0a0e636f6d6d69742d666f6c6c6f777310e2051a08706f73746772657310aebee2d7edd6c29b6b', '\x09753b8898d215a3891192fdf1521de989a7280a');
INSERT INTO public.triumvir_journal VALUES ('postgres', '01a2cf0d-67f7-7450-b7b8-f3e39c16c66b', 3, true, ',postgres,', '\x0a209b913056ec38640b497bb67b296de936d94f9714b2d898c20eb65c2cc0e59d014801', '\x0a1d0a0e636f6d6d69742d666f6c6c6f777310e5051a08706f73746772657310aebee2d7edd6c29b6b', '\x09753b8898d215a3891192fdf1521de989a7280c');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_replicas', '\x', '\x0112130801120f3132372e302e31312e313a3734303112130802120f3132372e302e31312e323a3734303112130803120f3132372e302e31312e333a373430311a0f3132372e302e31312e333a373430311a0f3132372e302e31312e313a373430311a0f3132372e302e31312e323a37343031');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x666f726d6174', '\x31');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x636c7573746572', '\x746573746b6974');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x6964', '\x6a6f11ee71b80eac638d732489a62385');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x01000000', '\x03080112076d6172696164621a103132372e302e31312e333a3538353237200132103132372e302e31312e313a343234323132103132372e302e31312e323a333430333132103132372e302e31312e333a3538353237');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x02000000', '\x0308021208706f7374677265731a103132372e302e31312e333a3538363033200132103132372e302e31312e313a343139303132103132372e302e31312e323a343236373132103132372e302e31312e333a3538363033');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_marks', '\x696e6361726e6174696f6e', '\x0901000000000000000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_marks', '\x6e616d652d73696e6365', '\x0929240dcfa20100000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_marks', '\x7061727469636970616e74', '\x0902000000000000000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x6e756d626572', '\x0000000000000001');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x7365656e', '\x');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x706c616365', '\x373732353635353436363235313432373633302f35');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x73696e6365', '\x31373938373730303735303932');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'postgres_complete', '\x', '\x022e9ff8dab60a376b0000000067270dcfa2010000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x686f6c646572', '\x3132372e302e31312e333a35383630332034386539666437643863643133323535');
INSERT INTO public.triumvir_received VALUES ('packer', 'Order~201~20~c3~a9~7e', '2027-01-01 02:21:31.871161+00');
INSERT INTO public.triumvir_received VALUES ('packer', 'xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx~~0d4e2ca9e9cbced7a7a5380eb29e1a3783b9b6d0db72de36a1051038e1c1fbc7', '2027-01-01 02:21:32.0877+00');
INSERT INTO public.triumvir_step VALUES ('65b6c98c-6051-4c70-addf-3008f66bc6b7', 'postgres', 1798770109722, 'postgres/compensation', 'reserve', false, 'null');
INSERT INTO public.triumvir_step VALUES ('0f0d3852-47ca-48ad-ab8e-17f572d95c85', 'postgres', 1798770109390, 'postgres/result', 'reserve', false, 'null');
INSERT INTO public.triumvir_step VALUES ('0dd86e27-fabd-4c4f-a706-3b5e6d3db3ce', 'postgres', 1798770109545, 'postgres/refusal', 'reserve', false, 'null');
INSERT INTO public.triumvir_step VALUES ('a35b8757-cc03-4188-86ad-c3d67d5d7801', 'postgres', 1798770109412, 'postgres/choice', 'reserve', false, 'null');
INSERT INTO public.triumvir_step VALUES ('e5c12dd9-9ba8-42cb-b220-f92d936cee74', 'postgres', 1798770110393, 'postgres/compensation', 'charge', true, 'no money');
INSERT INTO public.triumvir_step VALUES ('1c6bccdb-6590-46ed-8d72-56170cb51b98', 'postgres', 1798770110439, 'postgres/result', 'charge', false, '{"receipt":"''é😀\\"}');
INSERT INTO public.triumvir_step VALUES ('6fa880b2-8d28-4bcf-9791-533166784b98', 'postgres', 1798770110544, 'postgres/choice', 'charge', false, '>{"result":{"receipt":"''é😀\\"},"goto":"ship"}');
INSERT INTO public.triumvir_step VALUES ('023f47f3-6cd3-413a-8c8c-3fa4ddb3f024', 'postgres', 1798770110895, 'postgres/compensation', 'reserve', false, 'null');
INSERT INTO public.triumvir_step VALUES ('3959b049-369e-4883-a9ae-398e23cedfa9', 'postgres', 1798770110478, 'postgres/refusal', 'charge', true, 'no money');
BEGIN;
SELECT pg_catalog.lo_open('2661005631', 131072);
SELECT pg_catalog.lowrite(0, '\x747269756d7669722f706f7374677265732f203030303030303031373938373730303734363635203030303030303030303030303030303030303030203030303030303030303030303030303030303030');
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
GRANT SELECT ON LARGE OBJECT 2661005631 TO PUBLIC;
