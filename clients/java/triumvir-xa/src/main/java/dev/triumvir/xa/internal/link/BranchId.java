package dev.triumvir.xa.internal.link;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import dev.triumvir.xa.internal.cluster.Ids;
import java.util.Optional;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.transaction.xa.Xid;

/**
 * The Xid of a branch. The global id is that of the transaction, and the qualifier is
 * {@code CLUSTER/NAME@PLACE/NUMBER/CONNECTION}.
 *
 * @param resource {@code NAME@PLACE}
 * @param connection what {@link Link#id} has returned
 */
public record BranchId(String transaction, String cluster, String resource, String number, String connection)
        implements Xid {
    /** "TVX1". */
    public static final int FORMAT = 0x54565831;
    /** The number has two digits in base 36. */
    public static final int BRANCHES_MAX = 36 * 36;

    private static final Pattern QUALIFIER =
            Pattern.compile("([0-9a-f]{8}|-)/([\\w.-]{1,32}@[0-9a-z]{6})/([0-9a-z]{1,2})/([0-9a-z]{12}|)");

    /** Empty if Triumvir has not made this Xid. */
    public static Optional<BranchId> of(Xid xid) {
        if (xid == null || xid.getFormatId() != FORMAT || xid.getBranchQualifier() == null) {
            return Optional.empty();
        }
        String transaction = new String(xid.getGlobalTransactionId(), ISO_8859_1);
        Matcher parts = QUALIFIER.matcher(new String(xid.getBranchQualifier(), ISO_8859_1));
        return Ids.isId(transaction) && parts.matches()
                ? Optional.of(new BranchId(transaction, parts.group(1), parts.group(2), parts.group(3), parts.group(4)))
                : Optional.empty();
    }

    /**
     * Whether it began before its instance had reached the cluster. If it is prepared, it is its transaction's only
     * branch, and its commit has begun.
     */
    public boolean hasNoCluster() {
        return cluster.equals(Ids.NO_CLUSTER);
    }

    public String qualifier() {
        return cluster + "/" + resource + "/" + number + "/" + connection;
    }

    @Override
    public int getFormatId() {
        return FORMAT;
    }

    @Override
    public byte[] getGlobalTransactionId() {
        return transaction.getBytes(ISO_8859_1);
    }

    @Override
    public byte[] getBranchQualifier() {
        return qualifier().getBytes(ISO_8859_1);
    }

    @Override
    public String toString() {
        return transaction + " " + qualifier();
    }
}
