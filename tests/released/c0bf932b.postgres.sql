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
SELECT pg_catalog.lo_create('2661010081');
INSERT INTO public.triumvir_journal VALUES ('postgres', '0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c21', 2, true, ',stock,postgres,events,mails,mariadb,', '\x0a20cf7898e994858a33530be89a426a288397fe12f28393e648bbd03340c212f5804801', '\x0a0d10d00f1a08706f73746772657310858be1eac2d0bda16b', '\x093a0a7ca63ea061cd1181b32b9a325ff017280c');
INSERT INTO public.triumvir_journal VALUES ('events', '0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c21', 2, true, ',stock,postgres,events,mails,mariadb,', '\x0a20cf7898e994858a33530be89a426a288397fe12f28393e648bbd03340c212f5804801', '\x', '\x093a0a7ca63ea061cd1181b32b9a325ff017280c');
INSERT INTO public.triumvir_journal VALUES ('postgres', '0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c23', NULL, false, ',stock,postgres,events,mails,mariadb,', '\x0a20f4dccd57ee259ec33067ebe966e9e3adf19985f659b3417008c0084c0b942f081a05010304050620012a100198c1f07a557d2e9c113f5b0a4e6c2332020a00', '\x0a0d10b8171a08706f73746772657310858be1eac2d0bda16b', '\x093a0a7ca63ea061cd1181b32b9a325ff017280d');
INSERT INTO public.triumvir_journal VALUES ('events', '0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c23', 3, true, ',stock,postgres,events,mails,mariadb,', '\x0a20f4dccd57ee259ec33067ebe966e9e3adf19985f659b3417008c0084c0b942f084801', '\x', '\x093a0a7ca63ea061cd1181b32b9a325ff017280e');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x686f6c646572', '\x3132372e302e362e393a373430312034313261383232333566653865323731');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal_replicas', '\x', '\x0112120801120e3132372e302e362e313a3734303112120802120e3132372e302e362e323a3734303112120803120e3132372e302e362e333a373430311a0e3132372e302e362e313a373430311a0e3132372e302e362e323a373430311a0e3132372e302e362e333a37343031');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal', '\x666f726d6174', '\x31');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal', '\x636c7573746572', '\x746573746b6974');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal', '\x6964', '\x1de9b8e1c80eb0188ffb630639395754');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_replicas', '\x', '\x0112120801120e3132372e302e362e313a3734303112120802120e3132372e302e362e323a3734303112120803120e3132372e302e362e333a373430311a0e3132372e302e362e313a373430311a0e3132372e302e362e323a373430311a0e3132372e302e362e333a37343031');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x666f726d6174', '\x31');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x636c7573746572', '\x746573746b6974');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x6964', '\xa03b19ee2fec398c71709e99f770e53f');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x01000000', '\x030801120573746f636b1a0e3132372e302e362e353a373430312001');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x02000000', '\x03080212066f72646572731a0e3132372e302e362e343a373430312001');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x03000000', '\x0308031208706f7374677265731a0e3132372e302e362e393a373430312001320e3132372e302e362e393a37343031');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x04000000', '\x03080412066576656e74731a0e3132372e302e362e363a373430312001320e3132372e302e362e363a37343031');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_marks', '\x696e6361726e6174696f6e', '\x0901000000000000000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_marks', '\x6e616d652d73696e6365', '\x09670593fda20100000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_marks', '\x7061727469636970616e74', '\x0903000000000000000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x6e756d626572', '\x0000000000000001');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x7365656e', '\x');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x706c616365', '\x373732393031303935383037383036383130312f35');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x73696e6365', '\x31373939353530363030363734');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal_directory', '\x01000000', '\x030801120573746f636b1a0e3132372e302e362e353a373430312001');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal_directory', '\x02000000', '\x03080212066f72646572731a0e3132372e302e362e343a373430312001');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal_directory', '\x03000000', '\x0308031208706f7374677265731a0e3132372e302e362e393a373430312001320e3132372e302e362e393a37343031');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal_directory', '\x04000000', '\x03080412066576656e74731a0e3132372e302e362e363a373430312001320e3132372e302e362e363a37343031');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal_marks', '\x696e6361726e6174696f6e', '\x0901000000000000000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal_marks', '\x6e616d652d73696e6365', '\x09950593fda20100000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal_marks', '\x7061727469636970616e74', '\x0904000000000000000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal', '\x6e756d626572', '\x0000000000000001');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal', '\x7365656e', '\x');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal', '\x706c616365', '\x373732393031303935383037383036383130312f35');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal', '\x73696e6365', '\x31373939353530363030373432');
INSERT INTO public.triumvir_participant VALUES ('events', 'outbox_alone', '\x62726f6b6572', '\x0a');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'postgres_complete', '\x', '\x028545582d84f6426b00000000680693fda2010000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x05000000', '\x03080512056d61696c731a0e3132372e302e362e373a373430312001320e3132372e302e362e373a37343031');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x06000000', '\x03080612076d6172696164621a0e3132372e302e362e383a373430312001320e3132372e302e362e383a37343031');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal_directory', '\x05000000', '\x03080512056d61696c731a0e3132372e302e362e373a373430312001320e3132372e302e362e373a37343031');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal_directory', '\x06000000', '\x03080612076d6172696164621a0e3132372e302e362e383a373430312001320e3132372e302e362e383a37343031');
INSERT INTO public.triumvir_participant VALUES ('events', 'messages_routes', '\x736f6c64', '\x0a736f6c64');
INSERT INTO public.triumvir_participant VALUES ('events', 'outbox_alone', '\x6f7468657273', '\x0a');
INSERT INTO public.triumvir_participant VALUES ('events', 'messages_marks', '\x736f6c64', '\x080100000000000000');
INSERT INTO public.triumvir_participant VALUES ('events', 'messages_content', '\x236c4e0a5b3f119c2e7d557af0c1980101000000', '\x0f7b2264617461223a226576656e74733a30313938633166302d376135352d376432652d396331312d336635623061346536633233222c22746f223a22736f6c64227d');
INSERT INTO public.triumvir_participant VALUES ('events', 'messages_outbox', '\x0100000000000000', '\x05236c4e0a5b3f119c2e7d557af0c1980101000000');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal', '\x686f6c646572', '\x3132372e302e362e363a373430312034386439366534383834346431636632');
BEGIN;
SELECT pg_catalog.lo_open('2661010081', 131072);
SELECT pg_catalog.lowrite(0, '\x747269756d7669722f706f7374677265732f203030303030303031373939353530363030353531203030303030303030303030303030303030303030203030303030303030303030303030303030303030');
SELECT pg_catalog.lo_close(0);
COMMIT;
ALTER TABLE ONLY public.triumvir_journal
    ADD CONSTRAINT triumvir_journal_pkey PRIMARY KEY (name, txn);
ALTER TABLE ONLY public.triumvir_participant
    ADD CONSTRAINT triumvir_participant_pkey PRIMARY KEY (name, part, key);
CREATE INDEX triumvir_journal_ended ON public.triumvir_journal USING btree (name, ended);
GRANT SELECT ON LARGE OBJECT 2661010081 TO PUBLIC;
