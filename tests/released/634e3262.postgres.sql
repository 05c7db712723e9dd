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
INSERT INTO public.triumvir_journal VALUES ('events', '0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c21', 2, true, ',stock,events,postgres,mails,mariadb,', '\x0a20d5b08d4b560806baba3074b49011635acb57649eefaa0a6fd0b94c7837fc88884801', '\x', '\x09fbed8fdfe75562511176c5956148ed2d2d280c');
INSERT INTO public.triumvir_journal VALUES ('postgres', '0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c21', 2, true, ',stock,events,postgres,mails,mariadb,', '\x0a20d5b08d4b560806baba3074b49011635acb57649eefaa0a6fd0b94c7837fc88884801', '\x0a0d10d00f1a08706f73746772657310ada4b5f6f4cad1996b180120b8d3cf0a', '\x09fbed8fdfe75562511176c5956148ed2d2d280c');
INSERT INTO public.triumvir_journal VALUES ('postgres', '0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c23', NULL, false, ',stock,events,postgres,mails,mariadb,', '\x0a204e30d48ec6f474005698a8633ed4d216d591d4ae2e981604d20e40d9cacd8dab1a05010304050620012a100198c1f07a557d2e9c113f5b0a4e6c2332020a00', '\x0a0d10b8171a08706f73746772657310ada4b5f6f4cad1996b180120c0b2d20a', '\x09fbed8fdfe75562511176c5956148ed2d2d280d');
INSERT INTO public.triumvir_journal VALUES ('events', '0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c23', 3, true, ',stock,events,postgres,mails,mariadb,', '\x0a204e30d48ec6f474005698a8633ed4d216d591d4ae2e981604d20e40d9cacd8dab4801', '\x', '\x09fbed8fdfe75562511176c5956148ed2d2d280e');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal', '\x686f6c646572', '\x3132372e302e362e363a373430312033303738356430363932633964333638');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x686f6c646572', '\x3132372e302e362e393a373430312030613230363462383134626139353134');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal', '\x666f726d6174', '\x31');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal', '\x636c7573746572', '\x746573746b6974');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal', '\x6964', '\x2c8c6b0ca8624489f70ce32b6cb5f6d5');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x666f726d6174', '\x31');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x636c7573746572', '\x746573746b6974');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x6964', '\x5209c7afb7e4307791f69b0cf38e8066');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal_directory', '\x01000000', '\x030801120573746f636b1a0e3132372e302e362e353a373430312001');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal_directory', '\x02000000', '\x03080212066f72646572731a0e3132372e302e362e343a373430312001');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal_directory', '\x03000000', '\x03080312066576656e74731a0e3132372e302e362e363a373430312001320e3132372e302e362e363a37343031');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal_marks', '\x696e6361726e6174696f6e', '\x0901000000000000000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal_marks', '\x6e616d652d73696e6365', '\x09a9ef4ac0a20100000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal_marks', '\x7061727469636970616e74', '\x0903000000000000000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal_replicas', '\x', '\x0112120801120e3132372e302e362e313a3734303112120802120e3132372e302e362e323a3734303112120803120e3132372e302e362e333a37343031');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal', '\x6e756d626572', '\x0000000000000001');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal', '\x7365656e', '\x');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x01000000', '\x030801120573746f636b1a0e3132372e302e362e353a373430312001');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x02000000', '\x03080212066f72646572731a0e3132372e302e362e343a373430312001');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x03000000', '\x03080312066576656e74731a0e3132372e302e362e363a373430312001320e3132372e302e362e363a37343031');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x04000000', '\x0308041208706f7374677265731a0e3132372e302e362e393a373430312001320e3132372e302e362e393a37343031');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_marks', '\x696e6361726e6174696f6e', '\x0901000000000000000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_marks', '\x6e616d652d73696e6365', '\x090ff04ac0a20100000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_marks', '\x7061727469636970616e74', '\x0904000000000000000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_replicas', '\x', '\x0112120801120e3132372e302e362e313a3734303112120802120e3132372e302e362e323a3734303112120803120e3132372e302e362e333a37343031');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x6e756d626572', '\x0000000000000001');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x7365656e', '\x');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x05000000', '\x03080512056d61696c731a0e3132372e302e362e373a373430312001320e3132372e302e362e373a37343031');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'postgres_complete', '\x', '\x022d52cd4e5746336b0100000012f34ac0a2010000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x06000000', '\x03080612076d6172696164621a0e3132372e302e362e383a373430312001320e3132372e302e362e383a37343031');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal_directory', '\x04000000', '\x0308041208706f7374677265731a0e3132372e302e362e393a373430312001320e3132372e302e362e393a37343031');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal_directory', '\x05000000', '\x03080512056d61696c731a0e3132372e302e362e373a373430312001320e3132372e302e362e373a37343031');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal_directory', '\x06000000', '\x03080612076d6172696164621a0e3132372e302e362e383a373430312001320e3132372e302e362e383a37343031');
INSERT INTO public.triumvir_participant VALUES ('events', 'messages_routes', '\x736f6c64', '\x0a736f6c64');
INSERT INTO public.triumvir_participant VALUES ('events', 'messages_marks', '\x736f6c64', '\x080100000000000000');
INSERT INTO public.triumvir_participant VALUES ('events', 'messages_content', '\x236c4e0a5b3f119c2e7d557af0c1980101000000', '\x0f7b2264617461223a226576656e74733a30313938633166302d376135352d376432652d396331312d336635623061346536633233222c22746f223a22736f6c64227d');
INSERT INTO public.triumvir_participant VALUES ('events', 'messages_outbox', '\x0100000000000000', '\x05236c4e0a5b3f119c2e7d557af0c1980101000000');
ALTER TABLE ONLY public.triumvir_journal
    ADD CONSTRAINT triumvir_journal_pkey PRIMARY KEY (name, txn);
ALTER TABLE ONLY public.triumvir_participant
    ADD CONSTRAINT triumvir_participant_pkey PRIMARY KEY (name, part, key);
CREATE INDEX triumvir_journal_ended ON public.triumvir_journal USING btree (name, ended);
