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
SELECT pg_catalog.lo_create('2660983477');
INSERT INTO public.triumvir_journal VALUES ('postgres', '0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c21', 2, true, ',stock,mails,events,postgres,mariadb,', '\x0a20cf6df72a68d2ff0a0d6284210c760ee097c4d7c6ce8e6a697052479ae9f7edaf4801', '\x0a0d10d00f1a08706f737467726573108f9ebbe0dbd6c29b6b', '\x0911424449e408270711ed89bff08d6275a821bf56e69bfc28de352810');
INSERT INTO public.triumvir_journal VALUES ('events', '0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c21', 2, true, ',stock,mails,events,postgres,mariadb,', '\x0a20cf6df72a68d2ff0a0d6284210c760ee097c4d7c6ce8e6a697052479ae9f7edaf4801', '\x', '\x0911424449e408270711ed89bff08d6275a821bf56e69bfc28de352810');
INSERT INTO public.triumvir_journal VALUES ('postgres', '0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c23', NULL, false, ',stock,mails,events,postgres,mariadb,', '\x0a209bb804b6f508e491e5f84b645cd2dc816a737b798fd0f50abeae2eb1f39dab0e1a05020304050620012a100198c1f07a557d2e9c113f5b0a4e6c2332020a00', '\x0a0d10b8171a08706f737467726573108f9ebbe0dbd6c29b6b', '\x0911424449e408270711ed89bff08d6275a821bf56e69bfc28de352811');
INSERT INTO public.triumvir_journal VALUES ('events', '0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c23', 3, true, ',stock,mails,events,postgres,mariadb,', '\x0a209bb804b6f508e491e5f84b645cd2dc816a737b798fd0f50abeae2eb1f39dab0e4801', '\x', '\x0911424449e408270711ed89bff08d6275a821bf56e69bfc28de352812');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal_replicas', '\x', '\x0112120801120e3132372e302e362e313a3734303112120802120e3132372e302e362e323a3734303112120803120e3132372e302e362e333a373430311a0e3132372e302e362e313a373430311a0e3132372e302e362e323a373430311a0e3132372e302e362e333a37343031');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal', '\x666f726d6174', '\x31');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal', '\x636c7573746572', '\x746573746b6974');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal', '\x6964', '\xef2b43902dffd564fc25eb64a31f0069');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal_directory', '\x01000000', '\x03080112066f72646572731a0e3132372e302e362e343a373430312001');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal_directory', '\x02000000', '\x030802120573746f636b1a0e3132372e302e362e353a373430312001');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal_directory', '\x03000000', '\x03080312056d61696c731a0e3132372e302e362e373a373430312001320e3132372e302e362e373a37343031');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal_directory', '\x04000000', '\x03080412066576656e74731a0e3132372e302e362e363a373430312001320e3132372e302e362e363a37343031');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal_marks', '\x696e6361726e6174696f6e', '\x0901000000000000000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal_marks', '\x6e616d652d73696e6365', '\x09ff9502cfa20100000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal_marks', '\x7061727469636970616e74', '\x0904000000000000000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal', '\x6e756d626572', '\x0000000000000001');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal', '\x7365656e', '\x');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal', '\x706c616365', '\x373732353635353436313433373832303638372f35');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal', '\x73696e6365', '\x31373938373639333833363437');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_replicas', '\x', '\x0112120801120e3132372e302e362e313a3734303112120802120e3132372e302e362e323a3734303112120803120e3132372e302e362e333a373430311a0e3132372e302e362e313a373430311a0e3132372e302e362e323a373430311a0e3132372e302e362e333a37343031');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x666f726d6174', '\x31');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x636c7573746572', '\x746573746b6974');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x6964', '\xf3297097119a6ecd1ae0324c747f6e7a');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x01000000', '\x03080112066f72646572731a0e3132372e302e362e343a373430312001');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x02000000', '\x030802120573746f636b1a0e3132372e302e362e353a373430312001');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x03000000', '\x03080312056d61696c731a0e3132372e302e362e373a373430312001320e3132372e302e362e373a37343031');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x04000000', '\x03080412066576656e74731a0e3132372e302e362e363a373430312001320e3132372e302e362e363a37343031');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x05000000', '\x0308051208706f7374677265731a0e3132372e302e362e393a373430312001320e3132372e302e362e393a37343031');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_directory', '\x06000000', '\x03080612076d6172696164621a0e3132372e302e362e383a373430312001320e3132372e302e362e383a37343031');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_marks', '\x696e6361726e6174696f6e', '\x0901000000000000000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_marks', '\x6e616d652d73696e6365', '\x098eb002cfa20100000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal_marks', '\x7061727469636970616e74', '\x0905000000000000000000000000000000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x6e756d626572', '\x0000000000000001');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x7365656e', '\x');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x706c616365', '\x373732353635353436313433373832303638372f35');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x73696e6365', '\x31373938373639333930323438');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'postgres_complete', '\x', '\x020fcf0ebcb50a376b0000000074b402cfa2010000');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal_directory', '\x05000000', '\x0308051208706f7374677265731a0e3132372e302e362e393a373430312001320e3132372e302e362e393a37343031');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal_directory', '\x06000000', '\x03080612076d6172696164621a0e3132372e302e362e383a373430312001320e3132372e302e362e383a37343031');
INSERT INTO public.triumvir_participant VALUES ('events', 'messages_routes', '\x736f6c64', '\x0a736f6c64');
INSERT INTO public.triumvir_participant VALUES ('events', 'messages_marks', '\x736f6c64', '\x080100000000000000');
INSERT INTO public.triumvir_participant VALUES ('postgres', 'journal', '\x686f6c646572', '\x3132372e302e362e393a373430312064343035663239383539363230393632');
INSERT INTO public.triumvir_participant VALUES ('events', 'messages_content', '\x236c4e0a5b3f119c2e7d557af0c1980101000000', '\x0f7b2264617461223a226576656e74733a30313938633166302d376135352d376432652d396331312d336635623061346536633233222c22746f223a22736f6c64227d');
INSERT INTO public.triumvir_participant VALUES ('events', 'messages_outbox', '\x0100000000000000', '\x05236c4e0a5b3f119c2e7d557af0c1980101000000');
INSERT INTO public.triumvir_participant VALUES ('events', 'journal', '\x686f6c646572', '\x3132372e302e362e363a373430312034393364383162393433343334623439');
BEGIN;
SELECT pg_catalog.lo_open('2660983477', 131072);
SELECT pg_catalog.lowrite(0, '\x747269756d7669722f706f7374677265732f203030303030303031373938373639333839373130203030303030303030303030303030303030303030203030303030303030303030303030303030303030');
SELECT pg_catalog.lo_close(0);
COMMIT;
ALTER TABLE ONLY public.triumvir_journal
    ADD CONSTRAINT triumvir_journal_pkey PRIMARY KEY (name, txn);
ALTER TABLE ONLY public.triumvir_participant
    ADD CONSTRAINT triumvir_participant_pkey PRIMARY KEY (name, part, key);
CREATE INDEX triumvir_journal_ended ON public.triumvir_journal USING btree (name, ended);
GRANT SELECT ON LARGE OBJECT 2660983477 TO PUBLIC;
