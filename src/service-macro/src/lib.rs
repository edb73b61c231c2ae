//! Internal. The attribute for implementations of gRPC services, which `synod-proto` exports.

use proc_macro::TokenStream;
use quote::ToTokens as _;
use syn::{Error, FnArg, ImplItem, ImplItemFn, ItemImpl, PatType, Path, ReturnType, Type, parse_quote};

/// Internal. Implements a gRPC service as `#[tonic::async_trait]` does, for a type without parameters.
///
/// The methods of a service have bounds on their lifetimes. Under such bounds, the compiler caches no proof that a type is `Send`,
/// and visits all types of the node again for each method. This attribute moves each body into a function without bounds.
#[proc_macro_attribute]
pub fn service(_: TokenStream, item: TokenStream) -> TokenStream {
    syn::parse(item)
        .and_then(expand)
        .map_or_else(Error::into_compile_error, ItemImpl::into_token_stream)
        .into()
}

fn expand(mut block: ItemImpl) -> syn::Result<ItemImpl> {
    let Some((service, _)) = &block.trait_ else {
        return Err(Error::new_spanned(&block.self_ty, "expected `impl Service for Type`"));
    };
    for item in &mut block.items {
        if let ImplItem::Fn(method) = item {
            *method = boxed(method, service, &block.self_ty)?;
        }
    }
    Ok(block)
}

fn boxed(method: &ImplItemFn, service: &Path, implementor: &Type) -> syn::Result<ImplItemFn> {
    let ImplItemFn { attrs, sig, block, .. } = method;
    let inputs = Vec::from_iter(&sig.inputs);
    let (Some(_), [receiver, FnArg::Typed(PatType { pat, ty, .. })], ReturnType::Type(_, output)) =
        (sig.asyncness, inputs.as_slice(), &sig.output)
    else {
        return Err(Error::new_spanned(
            sig,
            "expected `async fn method(&self, request: Request) -> Response`",
        ));
    };
    let (name, statements) = (&sig.ident, &block.stmts);
    let future: Type = parse_quote!(::std::pin::Pin<Box<dyn Future<Output = #output> + Send + 'call>>);
    Ok(parse_quote! {
        #(#attrs)*
        fn #name<'service: 'call, 'call>(&'service self, request: #ty) -> #future {
            type __Boxed<'a, T> = ::std::pin::Pin<Box<dyn Future<Output = T> + Send + 'a>>;
            // In a trait, the body can use `self` and the associated types of the service.
            trait __Method: #service {
                fn __call(&self, request: #ty) -> __Boxed<'_, #output>;
            }
            impl __Method for #implementor {
                fn __call(#receiver, __request: #ty) -> __Boxed<'_, #output> {
                    Box::pin(async move {
                        // As in an `async fn`, the request lives until the end of the call, and results are coerced.
                        let __request = __request;
                        let #pat = __request;
                        if let Some(__output) = None::<#output> {
                            return __output;
                        }
                        #(#statements)*
                    })
                }
            }
            self.__call(request)
        }
    })
}
