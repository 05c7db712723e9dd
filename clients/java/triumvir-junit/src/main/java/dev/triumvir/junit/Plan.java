package dev.triumvir.junit;

import java.util.List;
import java.util.Map;

/** What a cluster consists of. Each participant has its subcommand and flags, and each outbox its destinations. */
record Plan(
        int replicas,
        boolean tls,
        List<String> flags,
        Map<String, List<String>> participants,
        Map<String, List<String>> outboxes) {}
