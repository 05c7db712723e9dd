CREATE TABLE public.outcomes (
    id text,
    outcome text
);
CREATE TABLE public.triumvir_commit (
    id uuid NOT NULL,
    aborted boolean NOT NULL
);
INSERT INTO public.outcomes VALUES ('postgres/01a2fd91-fe7f-8139-bbed-3983b853e512', 'committed');
INSERT INTO public.outcomes VALUES ('postgres/01a2fd91-fe7f-8139-bbed-000000000000', 'aborted');
INSERT INTO public.triumvir_commit VALUES ('01a2fd91-fe7f-8139-bbed-3983b853e512', false);
INSERT INTO public.triumvir_commit VALUES ('01a2fd91-fe7f-8139-bbed-000000000000', true);
ALTER TABLE ONLY public.triumvir_commit
    ADD CONSTRAINT triumvir_commit_pkey PRIMARY KEY (id);
