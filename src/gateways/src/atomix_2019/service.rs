//! The calls that all services with sessions have.

/// Implements a service whose clients have sessions. The other methods follow.
macro_rules! service {
    ($Service:ident for $Kind:ident; $($methods:tt)+) => {
        #[synod_proto::service]
        impl $Service for $crate::atomix_2019::session::Gateway {
            async fn create(
                &self,
                request: tonic::Request<CreateRequest>,
            ) -> Result<tonic::Response<CreateResponse>, tonic::Status> {
                let (call, CreateRequest { timeout, .. }) = self.query(request).await?;
                let timeout = $crate::atomix_2019::timeout::of_session(timeout);
                let header = $crate::atomix_2019::session::Gateway::create(self, &call, timeout).await?;
                Ok(tonic::Response::new(CreateResponse { header }))
            }

            async fn keep_alive(
                &self,
                request: tonic::Request<KeepAliveRequest>,
            ) -> Result<tonic::Response<KeepAliveResponse>, tonic::Status> {
                let (call, _) = self.call(request)?;
                let kind = synod_types::PrimitiveKind::$Kind;
                let header = $crate::atomix_2019::session::Gateway::keep_alive(self, &call, kind).await?;
                Ok(tonic::Response::new(KeepAliveResponse { header }))
            }

            async fn close(
                &self,
                request: tonic::Request<CloseRequest>,
            ) -> Result<tonic::Response<CloseResponse>, tonic::Status> {
                let (mut call, CloseRequest { delete, .. }) = self.call(request)?;
                let kind = synod_types::PrimitiveKind::$Kind;
                let header = $crate::atomix_2019::session::Gateway::close(self, &mut call, kind, delete).await?;
                Ok(tonic::Response::new(CloseResponse { header }))
            }

            $($methods)+
        }
    };
}
pub(super) use service;
