package dev.triumvir.spring;

import java.io.IOException;
import java.io.InputStream;
import java.util.List;
import java.util.regex.Pattern;
import org.springframework.asm.ClassReader;
import org.springframework.asm.ClassVisitor;
import org.springframework.asm.FieldVisitor;
import org.springframework.asm.Handle;
import org.springframework.asm.MethodVisitor;
import org.springframework.asm.Opcodes;
import org.springframework.asm.SpringAsmInfo;
import org.springframework.beans.BeanWrapperImpl;
import org.springframework.util.ClassUtils;

/**
 * Tells from their bytecode whether the objects that hold a source use it only through Spring's templates, where
 * {@link BindingCheck} sees it. They must take no connection themselves, and hand the source to nobody else.
 */
final class TemplateUse extends ClassVisitor {
    private static final Pattern BINDS =
            Pattern.compile("org.(springframework.(jdbc.(core|object)|jms.core)|mybatis.spring|apache.ibatis)\\b.*"
                    + "|org.springframework.jdbc.datasource.(DataSourceUtils|TransactionAwareDataSourceProxy)");
    private static final Pattern HARMLESS =
            Pattern.compile("java\\b.*|\\[.*|org.springframework.(jdbc|jms.support|transaction).*");
    private static final Pattern CONNECTS = Pattern.compile("(get|create)\\w*Connection(Builder)?|createContext");
    private static final Pattern SOURCE = Pattern.compile("(DataSource|ConnectionFactory)(Impl|Proxy)?;");

    private ClassLoader loader;
    private String current = "";
    private boolean binds;
    private boolean escapes;

    private TemplateUse() {
        super(SpringAsmInfo.ASM_VERSION);
    }

    /** {@code holders} are the objects on all paths from a bean to the source. */
    static boolean isAll(List<Object> holders, Sources sources) {
        TemplateUse use = new TemplateUse();
        for (Object holder : holders) {
            String name = holder.getClass().getName();
            if (name.equals("org.apache.ibatis.mapping.Environment")) {
                Object factory = new BeanWrapperImpl(holder).getPropertyValue("transactionFactory");
                use.escapes |= !factory.getClass().getName().startsWith("org.mybatis.spring.");
            } else if (sources.kindOf(holder).isEmpty() || BINDS.matcher(name).matches()) {
                use.loader = holder.getClass().getClassLoader();
                for (Class<?> type = ClassUtils.getUserClass(holder); type != null; type = type.getSuperclass()) {
                    use.read(type.getName().replace('.', '/'));
                }
            }
        }
        return use.binds && !use.escapes;
    }

    private void read(String type) {
        if (isTrusted(type)) {
            return;
        }
        String outer = current;
        current = type;
        try (InputStream code = loader.getResourceAsStream(type + ".class")) {
            new ClassReader(code).accept(this, ClassReader.SKIP_DEBUG);
        } catch (IOException | RuntimeException e) {
            // A lambda has no class file.
            escapes = true;
        }
        current = outer;
    }

    private boolean isTrusted(String type) {
        boolean isTemplate = BINDS.matcher(type).matches();
        binds |= isTemplate;
        return isTemplate || HARMLESS.matcher(type).matches();
    }

    @Override
    public void visitInnerClass(String name, String outerName, String innerName, int access) {
        if (name.startsWith(current + "$")) {
            read(name);
        }
    }

    @Override
    public FieldVisitor visitField(int access, String name, String descriptor, String signature, Object value) {
        offer(access, signature == null ? descriptor : signature);
        return null;
    }

    @Override
    public MethodVisitor visitMethod(int access, String name, String descriptor, String signature, String[] errors) {
        String type = signature == null ? descriptor : signature;
        offer(access, type.substring(type.indexOf(')')));
        return new MethodVisitor(api) {
            @Override
            public void visitMethodInsn(int code, String owner, String method, String types, boolean isInterface) {
                call(owner, method, types);
            }

            @Override
            public void visitInvokeDynamicInsn(String method, String types, Handle factory, Object... arguments) {
                for (Object argument : arguments) {
                    if (argument instanceof Handle target && target.getTag() >= Opcodes.H_INVOKEVIRTUAL) {
                        call(target.getOwner(), target.getName(), target.getDesc());
                    }
                }
            }
        };
    }

    private void offer(int access, String type) {
        escapes |= (access & Opcodes.ACC_PRIVATE) == 0 && SOURCE.matcher(type).find();
    }

    private void call(String owner, String method, String types) {
        boolean mayGetSource = isTrusted(owner) || owner.equals(current);
        escapes |= CONNECTS.matcher(method).matches() && !owner.endsWith("/DataSourceUtils");
        escapes |= !mayGetSource && SOURCE.matcher(types.substring(0, types.indexOf(')'))).find();
    }
}
