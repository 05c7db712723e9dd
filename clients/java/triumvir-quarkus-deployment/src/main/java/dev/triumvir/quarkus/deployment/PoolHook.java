package dev.triumvir.quarkus.deployment;

import dev.triumvir.quarkus.internal.Pools;
import io.agroal.api.configuration.AgroalDataSourceConfiguration;
import io.agroal.api.configuration.supplier.AgroalDataSourceConfigurationSupplier;
import org.objectweb.asm.ClassVisitor;
import org.objectweb.asm.MethodVisitor;
import org.objectweb.asm.Opcodes;
import org.objectweb.asm.Type;

/**
 * Passes the settings of each pool through {@link Pools#adapt}. Quarkus has no extension point between a pool and its
 * driver that knows the name of the data source. The build fails if Quarkus's method has changed.
 */
final class PoolHook extends ClassVisitor {
    static final String TARGET = "io.quarkus.agroal.runtime.DataSources";

    private static final String SUPPLIER = Type.getInternalName(AgroalDataSourceConfigurationSupplier.class);
    private static final String POOLS = Type.getInternalName(Pools.class);
    private static final Type SETTINGS = Type.getType(AgroalDataSourceConfiguration.class);
    private static final String ADAPT = Type.getMethodDescriptor(SETTINGS, SETTINGS, Type.getType(String.class));

    private int calls;

    PoolHook(ClassVisitor next) {
        super(Opcodes.ASM9, next);
    }

    @Override
    public MethodVisitor visitMethod(int access, String name, String type, String signature, String[] exceptions) {
        MethodVisitor next = super.visitMethod(access, name, type, signature, exceptions);
        if (!name.equals("createDataSource") || !type.startsWith("(Ljava/lang/String;")) {
            return next;
        }
        return new MethodVisitor(Opcodes.ASM9, next) {
            @Override
            public void visitMethodInsn(int opcode, String owner, String method, String called, boolean isInterface) {
                super.visitMethodInsn(opcode, owner, method, called, isInterface);
                if (owner.equals(SUPPLIER) && Type.getReturnType(called).equals(SETTINGS)) {
                    // The first argument is the name of the data source.
                    super.visitVarInsn(Opcodes.ALOAD, 1);
                    super.visitMethodInsn(Opcodes.INVOKESTATIC, POOLS, "adapt", ADAPT, false);
                    calls++;
                }
            }

            @Override
            public void visitMaxs(int stack, int locals) {
                super.visitMaxs(stack + 1, locals);
            }
        };
    }

    @Override
    public void visitEnd() {
        if (calls != 1) {
            throw new IllegalStateException("Triumvir cannot wrap the data sources of this version of Quarkus");
        }
        super.visitEnd();
    }
}
